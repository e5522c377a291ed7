//! Lists the prerequisites, and which tests need each.

use crate::applications::DEBIAN_PYTHON;
use crate::engines::Age;

/// The interpreter of the tests, of the release in `.python-version`.
pub(super) const PYTHON: &str = "python3.14";

/// A part of the tests that needs certain programs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Gate {
    /// The tests against real servers and engines.
    External,
    /// Programs that take minutes to build. The tests use them if micromamba can install them ready-made.
    Prebuilt,
    /// The test runner, which is built from source if necessary.
    Runner,
    /// Older releases of engines, for `prove`.
    OlderEngines,
    /// S3 servers for `prove`, which are built from source if necessary.
    Stores,
    /// The program that compares the public items of two commits, for `prove`.
    Interface,
    /// The engine Trino, which comes with Kafka's client in Java, for `prove`. It takes more than a gigabyte.
    Trino,
    /// Superset, for `prove`.
    Superset,
    /// The engine Sail with the client of `PySpark`, for `prove`.
    Sail,
    /// The linker for other systems than this one.
    Zig,
    /// A Rust toolchain for other targets, for `prove`.
    Toolchain,
    /// An emulator of ARM Linux, for `prove`.
    Qemu,
}

/// How to find out whether a prerequisite is there.
#[derive(Debug)]
pub(super) enum Probe {
    /// This command succeeds.
    Succeeds(&'static [&'static str]),
    /// This command succeeds, or the user is not root. The tests that mount file systems need root.
    SucceedsForRoot(&'static [&'static str]),
    /// The virtual environment was made from the current requirements.
    PythonPackages,
    /// The folder of the npm packages has this one.
    NpmPackage(&'static str),
    /// The folder of the unpacked packages has this file.
    Unpacked(&'static str),
    /// Each release of an engine has its folder.
    Engines(Age),
    /// This application's virtual environment was created from its current requirements.
    Application(&'static str),
    /// The second toolchain has the source of its standard library.
    Toolchain,
}

/// How a missing prerequisite is installed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Install {
    /// Debian packages, which only root can install.
    Debian(&'static [&'static str]),
    /// Debian packages that would start a service of the machine. They are only unpacked, into a folder of the project.
    Unpacked(&'static [&'static str]),
    /// Packages from `PyPI`, in a virtual environment of the project.
    PyPi,
    /// Releases of engines from `PyPI`, each in a folder of its own.
    Engines(Age),
    /// An application from `PyPI`, in a virtual environment of its own.
    Application(&'static str),
    /// npm packages, in a folder of the project.
    Npm(&'static [&'static str]),
    /// A package from conda-forge, in a folder of the project. This needs micromamba.
    Conda(&'static str),
    /// Java from conda-forge, in a folder of its own.
    Java,
    /// Rust with its source from conda-forge, in a folder that is not on `PATH`.
    Toolchain,
    /// A program from the Rust registry, in the target directory.
    Cargo { name: &'static str, version: &'static str, options: &'static [&'static str] },
}

impl Install {
    /// Returns the Debian packages of this entry, if it is one.
    pub(super) fn debian(self) -> &'static [&'static str] {
        if let Install::Debian(packages) = self { packages } else { &[] }
    }
}

#[derive(Debug)]
pub(super) struct Prerequisite {
    pub(super) what: &'static str,
    pub(super) gate: Gate,
    pub(super) probe: Probe,
    pub(super) install: Install,
}

/// In the order of installation: the virtual environment needs Python.
pub(super) const TABLE: &[Prerequisite] = &[
    Prerequisite {
        what: "cargo-nextest",
        gate: Gate::Prebuilt,
        probe: Probe::Succeeds(&["cargo-nextest", "--version"]),
        install: Install::Conda("cargo-nextest=0.9"),
    },
    Prerequisite {
        what: "nginx",
        gate: Gate::External,
        probe: Probe::Succeeds(&["nginx", "-v"]),
        install: Install::Debian(&["nginx"]),
    },
    Prerequisite {
        what: "logrotate",
        gate: Gate::External,
        probe: Probe::Succeeds(&["logrotate", "--version"]),
        install: Install::Debian(&["logrotate"]),
    },
    Prerequisite {
        what: "mkfs.ext4",
        gate: Gate::External,
        probe: Probe::SucceedsForRoot(&["mkfs.ext4", "-V"]),
        install: Install::Debian(&["e2fsprogs"]),
    },
    Prerequisite {
        what: "mkfs.xfs",
        gate: Gate::External,
        probe: Probe::SucceedsForRoot(&["mkfs.xfs", "-V"]),
        install: Install::Debian(&["xfsprogs"]),
    },
    Prerequisite {
        what: "mkfs.btrfs",
        gate: Gate::External,
        probe: Probe::SucceedsForRoot(&["mkfs.btrfs", "-V"]),
        install: Install::Debian(&["btrfs-progs"]),
    },
    Prerequisite {
        what: "bindfs",
        gate: Gate::External,
        probe: Probe::SucceedsForRoot(&["bindfs", "--version"]),
        install: Install::Debian(&["bindfs"]),
    },
    Prerequisite {
        what: "exFAT",
        gate: Gate::External,
        probe: Probe::SucceedsForRoot(&["sh", "-c", "command -v mkfs.exfat && command -v mount.exfat-fuse"]),
        install: Install::Debian(&["exfat-fuse", "exfatprogs"]),
    },
    Prerequisite {
        what: "rclone",
        gate: Gate::External,
        probe: Probe::Succeeds(&["rclone", "version"]),
        install: Install::Debian(&["rclone"]),
    },
    Prerequisite {
        what: "strace",
        gate: Gate::External,
        probe: Probe::Succeeds(&["strace", "--version"]),
        install: Install::Debian(&["strace"]),
    },
    Prerequisite {
        what: "ip",
        gate: Gate::External,
        probe: Probe::SucceedsForRoot(&["ip", "-V"]),
        install: Install::Debian(&["iproute2"]),
    },
    Prerequisite {
        what: "faketime",
        gate: Gate::External,
        probe: Probe::SucceedsForRoot(&["faketime", "now", "true"]),
        install: Install::Debian(&["faketime"]),
    },
    Prerequisite {
        what: "openssl",
        gate: Gate::External,
        probe: Probe::Succeeds(&["openssl", "version"]),
        install: Install::Debian(&["openssl"]),
    },
    Prerequisite {
        what: "ruby",
        gate: Gate::External,
        probe: Probe::Succeeds(&["ruby", "-e", "require 'zlib'"]),
        install: Install::Debian(&["ruby"]),
    },
    Prerequisite {
        what: "kcat",
        gate: Gate::External,
        probe: Probe::Succeeds(&["kcat", "-V"]),
        install: Install::Debian(&["kcat"]),
    },
    Prerequisite {
        what: "psql",
        gate: Gate::External,
        probe: Probe::Succeeds(&["psql", "--version"]),
        install: Install::Debian(&["postgresql-client"]),
    },
    Prerequisite {
        // The unpacked PostgreSQL needs it, and the ICU that comes with it. psql brings its other libraries.
        what: "libxml2",
        gate: Gate::External,
        probe: Probe::Succeeds(&["sh", "-c", "ldconfig -p | grep -q libxml2.so.2"]),
        install: Install::Debian(&["libxml2"]),
    },
    Prerequisite {
        what: "Java 25 or later",
        gate: Gate::External,
        probe: Probe::Succeeds(&["sh", "-c", "test $(java --version | grep -om1 '[0-9]*' | head -1) -ge 25"]),
        install: Install::Java,
    },
    Prerequisite {
        what: PYTHON,
        gate: Gate::External,
        probe: Probe::Succeeds(&[PYTHON, "-c", "import ensurepip, venv"]),
        install: Install::Conda("python=3.14"),
    },
    Prerequisite {
        what: "duckdb, polars, pyarrow, moto, boto3, playwright and pytest",
        gate: Gate::External,
        probe: Probe::PythonPackages,
        install: Install::PyPi,
    },
    Prerequisite {
        what: "the newest releases of engines",
        gate: Gate::External,
        probe: Probe::Engines(Age::Newest),
        install: Install::Engines(Age::Newest),
    },
    Prerequisite {
        what: "Debian's Python and Java",
        gate: Gate::OlderEngines,
        probe: Probe::Succeeds(&[
            "test",
            "-x",
            DEBIAN_PYTHON,
            "-a",
            "-x",
            "/usr/lib/jvm/default-java/bin/java",
        ]),
        install: Install::Debian(&["python3", "default-jre-headless"]),
    },
    Prerequisite {
        what: "the packages of older engines",
        gate: Gate::OlderEngines,
        probe: Probe::Application("older-engines"),
        install: Install::Application("older-engines"),
    },
    Prerequisite {
        what: "older releases of engines",
        gate: Gate::OlderEngines,
        probe: Probe::Engines(Age::Older),
        install: Install::Engines(Age::Older),
    },
    Prerequisite {
        what: "Chromium's headless shell",
        gate: Gate::External,
        probe: Probe::Succeeds(&["chromium-headless-shell", "--version"]),
        install: Install::Debian(&["chromium-headless-shell"]),
    },
    Prerequisite {
        what: "Node.js 26 or later, with npm",
        gate: Gate::External,
        probe: Probe::Succeeds(&[
            "sh",
            "-c",
            "npm --version && node -e 'assert(parseInt(process.versions.node) >= 26)'",
        ]),
        install: Install::Conda("nodejs=26"),
    },
    Prerequisite {
        what: "biome and tsc",
        gate: Gate::External,
        probe: Probe::Succeeds(&["biome", "--version"]),
        install: Install::Npm(&["@biomejs/biome@2.6.13", "typescript@7.1.2"]),
    },
    Prerequisite {
        what: "kafkajs",
        gate: Gate::External,
        probe: Probe::NpmPackage("kafkajs"),
        install: Install::Npm(&["kafkajs@2.2.4"]),
    },
    Prerequisite {
        what: "loggers for Node.js",
        gate: Gate::External,
        probe: Probe::NpmPackage("pino-elasticsearch"),
        install: Install::Npm(&["pino-elasticsearch@9.0.0", "winston@3.19.0"]),
    },
    Prerequisite {
        what: "OpenTelemetry for Node.js",
        gate: Gate::External,
        probe: Probe::NpmPackage("@opentelemetry/sdk-node"),
        install: Install::Npm(&["@opentelemetry/sdk-node@0.303.0", "@opentelemetry/api@1.10.0"]),
    },
    Prerequisite {
        what: "Azurite",
        gate: Gate::External,
        probe: Probe::NpmPackage("azurite"),
        install: Install::Npm(&["azurite@3.38.0"]),
    },
    Prerequisite {
        what: "curl",
        gate: Gate::External,
        probe: Probe::Succeeds(&["curl", "--version"]),
        install: Install::Debian(&["curl"]),
    },
    Prerequisite {
        what: "rsyslog",
        gate: Gate::External,
        probe: Probe::Unpacked("usr/sbin/rsyslogd"),
        // The program comes last, so that an interrupted installation is repeated.
        install: Install::Unpacked(&["libestr0", "libfastjson4", "rsyslog-elasticsearch", "rsyslog"]),
    },
    Prerequisite {
        what: "rsyslog's omkafka",
        gate: Gate::External,
        probe: Probe::Unpacked("usr/share/doc/rsyslog-kafka"),
        install: Install::Unpacked(&["librdkafka1", "rsyslog-kafka"]),
    },
    Prerequisite {
        what: "Alertmanager",
        gate: Gate::External,
        probe: Probe::Unpacked("usr/bin/prometheus-alertmanager"),
        install: Install::Unpacked(&["prometheus-alertmanager"]),
    },
    Prerequisite {
        what: "PostgreSQL's JDBC driver and server",
        gate: Gate::External,
        probe: Probe::Unpacked("usr/lib/postgresql/15/bin/postgres"),
        install: Install::Unpacked(&["libpostgresql-jdbc-java", "postgresql-15"]),
    },
    Prerequisite {
        what: "cargo-deny",
        gate: Gate::Prebuilt,
        probe: Probe::Succeeds(&["cargo-deny", "--version"]),
        install: Install::Conda("cargo-deny=0.19"),
    },
    Prerequisite {
        what: "garage, prebuilt",
        gate: Gate::Prebuilt,
        probe: Probe::Succeeds(&["garage", "--version"]),
        install: Install::Conda("garage=2.2"),
    },
    Prerequisite {
        what: "minio",
        gate: Gate::Prebuilt,
        probe: Probe::Succeeds(&["minio", "--version"]),
        install: Install::Conda("minio-server=2025.01"),
    },
    Prerequisite {
        what: "cargo-nextest",
        gate: Gate::Runner,
        probe: Probe::Succeeds(&["cargo-nextest", "--version"]),
        install: Install::Cargo { name: "cargo-nextest", version: "0.9.155", options: &["--debug"] },
    },
    Prerequisite {
        what: "s3s-fs",
        gate: Gate::Stores,
        probe: Probe::Succeeds(&["s3s-fs", "--version"]),
        install: Install::Cargo { name: "s3s-fs", version: "0.14.1", options: &["--features", "binary"] },
    },
    Prerequisite {
        what: "garage",
        gate: Gate::Stores,
        probe: Probe::Succeeds(&["garage", "--version"]),
        // Unoptimised, because it serves only a few dozen requests and is the largest of these builds.
        install: Install::Cargo {
            name: "garage",
            version: "2.5.0",
            options: &[
                "--debug",
                "--config=profile.dev.debug=false",
                "--no-default-features",
                "--features=bundled-libs,sqlite",
            ],
        },
    },
    Prerequisite {
        what: "trino-server",
        gate: Gate::Trino,
        probe: Probe::Succeeds(&["sh", "-c", "command -v trino-server"]),
        install: Install::Conda("trino-server=434"),
    },
    Prerequisite {
        what: "Superset",
        gate: Gate::Superset,
        probe: Probe::Application("superset"),
        install: Install::Application("superset"),
    },
    Prerequisite {
        what: "Sail",
        gate: Gate::Sail,
        probe: Probe::Application("sail"),
        install: Install::Application("sail"),
    },
    Prerequisite {
        what: "zig and cargo-zigbuild",
        gate: Gate::Zig,
        probe: Probe::Application("zig"),
        install: Install::Application("zig"),
    },
    Prerequisite {
        what: "Rust with its source",
        gate: Gate::Toolchain,
        probe: Probe::Toolchain,
        install: Install::Toolchain,
    },
    Prerequisite {
        what: "qemu",
        gate: Gate::Qemu,
        probe: Probe::Succeeds(&[
            "qemu-aarch64",
            "/usr/aarch64-linux-gnu/lib/ld-linux-aarch64.so.1",
            "--version",
        ]),
        install: Install::Debian(&["qemu-user", "libc6-arm64-cross"]),
    },
    Prerequisite {
        what: "cargo-semver-checks",
        gate: Gate::Interface,
        probe: Probe::Succeeds(&["cargo-semver-checks", "--version"]),
        install: Install::Cargo {
            name: "cargo-semver-checks",
            version: "0.52.0",
            options: &["--debug", "--config=profile.dev.debug=false"],
        },
    },
];
