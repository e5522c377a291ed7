"""Lets Superset browse the server at each `postgresql://` URL and query it for charts, through the API that its web page uses.
Prints a line of JSON for each. It runs in Superset's own environment, with SUPERSET_CONFIG_PATH set."""

import json
import sys
import typing

from flask_appbuilder import Model
from superset import db, security_manager
from superset.app import create_app

GRAINS = ["PT1M", "PT5M", "PT30M", "PT1H", "P1D", "P1W"]
RANGE = {"col": "time", "op": "TEMPORAL_RANGE", "val": "2026-03-28T21:00:00 : 2026-03-30"}


class Superset:
    """A new installation with an administrator."""

    def __init__(self) -> None:
        app = create_app()
        with app.app_context():
            Model.metadata.create_all(db.engine)
            security_manager.add_user("admin", "Ada", "Admin", "admin@example.com", security_manager.add_role("Admin"), "secret")
        self.client = app.test_client()
        self.headers: dict[str, str] = {}
        token = self.request("security/login", {"username": "admin", "password": "secret", "provider": "db"})["access_token"]
        self.headers = {"Authorization": f"Bearer {token}"}

    def request(self, path: str, body: object = None) -> typing.Any:
        response = self.client.open(f"/api/v1/{path}", method="GET" if body is None else "POST", json=body, headers=self.headers)
        assert response.status_code < 300, (path, body, response.text)
        return response.json


def chart_queries() -> dict[str, dict[str, object]]:
    queries: dict[str, dict[str, object]] = {}
    for grain in GRAINS:
        axis = {"columnType": "BASE_AXIS", "expressionType": "SQL", "label": "time", "sqlExpression": "time", "timeGrain": grain}
        queries[f"{grain}, one line"] = {"columns": [axis]}
        queries[f"{grain}, the top services in a range"] = {"columns": [axis, "service"], "filters": [RANGE], "series_columns": ["service"], "series_limit": 3}
    queries["bars"] = {"columns": ["createdBy"], "filters": [{"col": "body", "op": "ILIKE", "val": "%timeout%"}], "orderby": [["count", False]]}
    return queries


def explore(superset: Superset, name: str, url: str) -> dict[str, object]:
    settings = {"database_name": name, "sqlalchemy_uri": url}
    superset.request("database/test_connection/", settings)
    database = superset.request("database/", settings)["id"]
    table = superset.request(f"database/{database}/table_metadata/?name=events&schema=public")
    dataset = superset.request("dataset/", {"database": database, "schema": "public", "table_name": "events"})["id"]
    charts = {}
    for title, query in chart_queries().items():
        body = {"datasource": {"id": dataset, "type": "table"}, "queries": [{"metrics": ["count"], "row_limit": 1000} | query]}
        [result] = superset.request("chart/data", body)["result"]
        # Only the bars have an order. The web page sorts the points of a line.
        rows = result["data"] if "orderby" in query else sorted(result["data"], key=json.dumps)
        charts[title] = {"columns": result["colnames"], "types": result["coltypes"], "rows": rows}
    sql = "SELECT id, time, ms, ok, body FROM events ORDER BY id"
    return {
        "schemas": sorted(superset.request(f"database/{database}/schemas/")["result"]),
        "tables": [table["value"] for table in superset.request(f"database/{database}/tables/?q=(schema_name:public)")["result"]],
        "columns": {column["name"]: column["longType"] for column in table["columns"] if not column["name"].startswith("_")},
        "charts": charts,
        "values of a filter": sorted(superset.request(f"datasource/table/{dataset}/column/service/values/")["result"]),
        "SQL Lab": superset.request("sqllab/execute/", {"database_id": database, "schema": "public", "sql": sql, "runAsync": False})["data"],
    }


installation = Superset()
for number, url in enumerate(sys.argv[1:]):
    print(json.dumps(explore(installation, f"server {number}", url)))
