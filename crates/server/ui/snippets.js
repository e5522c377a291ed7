// Lines to copy, for sending records and for reading a table in each engine.
//
// The names of streams and tables have only letters, digits and `._-`, so they need no escapes.

import { hasToken } from "./api.js";
import { element, find } from "./elements.js";

/** @typedef {Record<string, string>} Snippets The lines for each tool, by its name. */

/** How long a button says that it has copied. */
const COPIED_MS = 2000;

/**
 * @param {string} name
 * @param {import("./api.js").Listing} listing
 * @returns {Snippets}
 */
export function forSending(name, { kafka }) {
  const isSecure = location.protocol === "https:";
  const sasl = ` -X security.protocol=sasl_${isSecure ? "ssl" : "plaintext"} -X sasl.mechanism=PLAIN -X sasl.username=me -X sasl.password=$LOGHOLD_HTTP_TOKEN`;
  const access = hasToken() ? sasl : isSecure ? " -X security.protocol=ssl" : "";
  const broker = kafka?.replace(/^(0\.0\.0\.0|\[::\])/, location.hostname);
  const token = hasToken() ? ' -H "Authorization: Bearer $LOGHOLD_HTTP_TOKEN"' : "";
  return {
    curl: `curl${token} -d '{"id":7,"total":19.99}' ${api()}/v1/streams/${name}/records`,
    "A file": command("append", [name, "records.json"]),
    Python: `import loghold\nloghold.Client("${api()}").stream("${name}").append({"id": 7, "total": 19.99})`,
    ...(broker && { Kafka: `echo '{"id":7,"total":19.99}' | kcat -P -b ${broker} -t ${name}${access}` }),
  };
}

/** @returns {Snippets} */
export function forOpenTelemetry() {
  const token = hasToken() ? ['export OTEL_EXPORTER_OTLP_HEADERS="authorization=Bearer%20$LOGHOLD_HTTP_TOKEN"'] : [];
  return { OpenTelemetry: [`export OTEL_EXPORTER_OTLP_ENDPOINT=${api()}`, ...token].join("\n") };
}

/**
 * @param {string} table
 * @param {import("./api.js").Listing} listing
 * @returns {Snippets}
 */
export function forReading(table, { engines, needs_key: needsKey }) {
  const url = new URL(engines ?? location.origin);
  // Such an address stands for all addresses of the daemon's machine.
  url.hostname = ["0.0.0.0", "[::]"].includes(url.hostname) ? location.hostname : url.hostname;
  const [catalog, [namespace, name]] = [url.href.replace(/\/$/, ""), table.split(".")];
  const [key, secret] = needsKey ? ["ACCESS_KEY", "SECRET"] : ["local", "local"];
  const tokens = `${catalog}/v1/oauth/tokens`;
  const [inDuckdb, inPython, inClickhouse] = needsKey
    ? [
        `CLIENT_ID '${key}', CLIENT_SECRET '${secret}', OAUTH2_SERVER_URI '${tokens}'`,
        `, credential="${key}:${secret}"`,
        `, catalog_credential = '${key}:${secret}', oauth_server_uri = '${tokens}'`,
      ]
    : ["AUTHORIZATION_TYPE 'none'", "", ""];
  const load = [
    "from pyiceberg.catalog import load_catalog",
    `table = load_catalog("lh", type="rest", uri="${catalog}"${inPython}).load_table("${table}")`,
  ];
  const lines = {
    Shell: [command("query", [`SELECT * FROM "${name}" LIMIT 10`])],
    DuckDB: [
      `ATTACH 'loghold' AS lh (TYPE iceberg, ENDPOINT '${catalog}', ${inDuckdb});`,
      `SELECT * FROM lh."${namespace}"."${name}" LIMIT 10;`,
    ],
    Polars: [
      "import polars",
      ...load,
      "print(polars.scan_iceberg(table, storage_options=dict(table.io.properties)).head(10).collect())",
    ],
    PyIceberg: [...load, "print(table.scan(limit=10).to_arrow())"],
    ClickHouse: [
      "SET allow_database_iceberg = 1;",
      `CREATE DATABASE lh ENGINE = DataLakeCatalog('${catalog}/v1', '${key}', '${secret}')`,
      `  SETTINGS catalog_type = 'rest', warehouse = 'loghold'${inClickhouse};`,
      `SELECT * FROM lh.\`${table}\` LIMIT 10;`,
    ],
    Trino: [
      "# etc/catalog/lh.properties",
      "connector.name=iceberg",
      "iceberg.catalog.type=rest",
      `iceberg.rest-catalog.uri=${catalog}`,
      ...(needsKey ? ["iceberg.rest-catalog.security=OAUTH2"] : []),
      ...(needsKey ? [`iceberg.rest-catalog.oauth2.credential=${key}:${secret}`] : []),
      "fs.native-s3.enabled=true",
      `s3.endpoint=${catalog}`,
      "s3.path-style-access=true",
      "s3.region=us-east-1",
      `s3.aws-access-key=${key}`,
      `s3.aws-secret-key=${secret}`,
    ],
    Spark: [
      "# conf/spark-defaults.conf; Spark needs Iceberg's runtime and its AWS bundle",
      "spark.sql.catalog.lh org.apache.iceberg.spark.SparkCatalog",
      "spark.sql.catalog.lh.type rest",
      `spark.sql.catalog.lh.uri ${catalog}`,
      ...(needsKey ? [`spark.sql.catalog.lh.credential ${key}:${secret}`] : []),
      "spark.sql.catalog.lh.io-impl org.apache.iceberg.aws.s3.S3FileIO",
    ],
  };
  return Object.fromEntries(Object.entries(lines).map(([tool, some]) => [tool, some.join("\n")]));
}

/**
 * Returns a command that asks this daemon, as a shell takes it.
 * @param {string} name
 * @param {string[]} words
 */
export function command(name, words) {
  const isUsual = ["http://127.0.0.1:9700", "http://localhost:9700"].includes(api());
  // A word that begins with a dash would be taken for an option.
  const endOfOptions = words.some((word) => word.startsWith("-")) ? ["--"] : [];
  const rest = [...(isUsual ? [] : ["--server", api()]), ...endOfOptions, ...words];
  return ["loghold", name, ...rest.map(quoted)].join(" ");
}

/** @param {string} word */
function quoted(word) {
  return /^[\w.:/-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`;
}

/** Returns the address of the API. Behind a proxy it may have a path. */
function api() {
  return new URL(".", location.href).href.replace(/\/$/, "");
}

/**
 * Shows one snippet at a time, with a button for each tool. The choice stays until the snippets change.
 * @param {string} selector
 * @param {Snippets} snippets
 */
export function showSnippets(selector, snippets) {
  const [place, of] = [find(selector), JSON.stringify(snippets)];
  if (place.dataset.of === of) {
    return;
  }
  place.dataset.of = of;
  const shown = element("div", {});
  const buttons = Object.entries(snippets).map(([tool, lines]) => {
    const button = element("button", { type: "button" }, tool);
    button.addEventListener("click", () => {
      for (const other of buttons) {
        other.ariaPressed = String(other === button);
      }
      shown.replaceChildren(copyable(lines));
    });
    return button;
  });
  place.replaceChildren(element("div", { class: "tools" }, ...buttons), shown);
  buttons[0]?.click();
}

/** @param {string} lines */
export function copyable(lines) {
  const text = element("pre", {}, lines);
  return element("div", { class: "snippet" }, text, copyButton(lines, text));
}

/**
 * @param {string} text
 * @param {HTMLElement} shown Where the text is on the page.
 */
export function copyButton(text, shown) {
  const button = element("button", { type: "button" }, "Copy");
  button.addEventListener("click", async () => {
    try {
      await navigator.clipboard.writeText(text);
      button.textContent = "Copied";
    } catch {
      // Without TLS, only a page of this machine may write to the clipboard.
      getSelection()?.selectAllChildren(shown);
      button.textContent = "Selected";
    }
    setTimeout(() => button.replaceChildren("Copy"), COPIED_MS);
  });
  return button;
}
