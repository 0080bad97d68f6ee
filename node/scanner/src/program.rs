//! The command lines of Trivy and Grype.

use std::cell::Cell;
use std::path::{Path, PathBuf};
use std::time::Duration;

use chrono::DateTime;
use clap::ValueEnum;
use roadstead_base::runtime::task::spawn_blocking;
use roadstead_cluster::scans::SCANNERS;
use roadstead_crash::bound;
use roadstead_gate::vulnerabilities::{REPORT_BYTES_MAX, Recording, summarize};
use serde_json::Value;
use tokio::fs;
use tokio::process::Command;
use tokio::time::timeout;

use crate::inventory::{Inventory, Origin};
use crate::limits::{OUTPUT_BYTES_MAX, VERSION_TIMEOUT};
use crate::workspace::failed;
use crate::{Settings, image, process, reduce, trivy_cache};

const TRIVY_DATABASE: &str = "application/vnd.aquasec.trivy.db.layer.v1.tar+gzip";
const TRIVY_JAVA_DATABASE: &str = "application/vnd.aquasec.trivy.javadb.layer.v1.tar+gzip";

const TRIVY_SCAN: [&str; 5] = [
    "--format=json",
    "--scanners=vuln",
    "--skip-db-update",
    // Files in the image must not cause requests.
    "--offline-scan",
    // The cache on disk admits only one scan at a time.
    "--cache-backend=memory",
];

const REPORT_FILE: &str = "report.json";
const SBOM_FILE: &str = "sbom.json";

/// A supported scanner.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Kind {
    Trivy,
    Grype,
}

impl Kind {
    pub(crate) fn name(self) -> &'static str {
        SCANNERS[self as usize]
    }
}

/// The output of one scan.
pub(crate) struct Scanned {
    /// A valid report.
    pub(crate) report: Vec<u8>,
    /// Equal for two reports with the same findings.
    pub(crate) fingerprint: u64,
    pub(crate) sbom: Option<Inventory>,
    pub(crate) is_sbom_reduced: bool,
    pub(crate) has_read_layers: bool,
}

pub(crate) struct Program {
    kind: Kind,
    path: PathBuf,
    workspace: PathBuf,
    timeout: Duration,
    is_offline: bool,
    /// Whether the databases come from the registry. They are then kept in the workspace.
    pub(crate) is_mirrored: Cell<bool>,
}

impl Program {
    /// Checks that the program runs.
    pub(crate) async fn find(settings: &Settings, workspace: &Path) -> Result<Self, String> {
        let name = settings.kind.name();
        let path = match &settings.program {
            Some(path) => std::path::absolute(path).map_err(|error| error.to_string())?,
            None => name.into(),
        };
        let program = Self {
            kind: settings.kind,
            path,
            workspace: workspace.to_owned(),
            timeout: settings.timeout,
            is_offline: settings.is_offline,
            is_mirrored: Cell::new(false),
        };
        let version = timeout(VERSION_TIMEOUT, program.run(workspace, &["--version"])).await;
        match version.unwrap_or_else(|_| Err(format!("{name} does not respond"))) {
            Ok(_) => Ok(program),
            Err(reason) => Err(format!("{reason}; install {name}, or pass --program")),
        }
    }

    pub(crate) fn is_offline(&self) -> bool {
        self.is_offline || self.is_mirrored.get()
    }

    fn cache(&self) -> PathBuf {
        self.workspace.join("cache")
    }

    async fn run(&self, directory: &Path, arguments: &[&str]) -> Result<Vec<u8>, String> {
        process::output(self.kind.name(), &mut self.command(directory, arguments)).await
    }

    /// Like [`Self::run`], but writes the output to a file in `directory`.
    async fn write(&self, directory: &Path, arguments: &[&str], file: &str) -> Result<(), String> {
        let mut file = fs::File::create(directory.join(file))
            .await
            .map_err(failed)?;
        let mut command = self.command(directory, arguments);
        let limit = bound("ROADSTEAD_SCANNER_OUTPUT_BYTES", OUTPUT_BYTES_MAX);
        let written = process::write_output(self.kind.name(), &mut command, &mut file, limit);
        written.await.map(drop)
    }

    /// The program runs in `directory`, which also gets its temporary files.
    fn command(&self, directory: &Path, arguments: &[&str]) -> Command {
        let mut command = Command::new(&self.path);
        command.args(arguments).current_dir(directory);
        for (name, _) in std::env::vars_os() {
            if name.as_encoded_bytes().starts_with(b"ROADSTEAD_") {
                command.env_remove(name);
            }
        }
        command.env("TMPDIR", directory).envs([
            ("TRIVY_QUIET", "true"),
            ("TRIVY_DISABLE_TELEMETRY", "true"),
            ("TRIVY_SKIP_VERSION_CHECK", "true"),
            ("GRYPE_CHECK_FOR_APP_UPDATE", "false"),
            ("GRYPE_DB_AUTO_UPDATE", "false"),
            // It would keep only the first CVE of each advisory.
            ("GRYPE_BY_CVE", "false"),
            ("GRYPE_ALERTS_ENABLE_EOL_DISTRO_WARNINGS", "true"),
        ]);
        if self.is_offline() {
            command.env("TRIVY_SKIP_JAVA_DB_UPDATE", "true");
            command.env("GRYPE_DB_VALIDATE_AGE", "false");
        }
        if self.is_mirrored.get() {
            command.env("TRIVY_CACHE_DIR", self.cache());
            command.env("GRYPE_DB_CACHE_DIR", self.cache());
        }
        command
    }

    /// Returns when the installed database was built.
    pub(crate) async fn database_unix_ms(&self) -> Result<u64, String> {
        let (arguments, field): (&[_], _) = match self.kind {
            Kind::Trivy => (&["version", "--format=json"], "/VulnerabilityDB/UpdatedAt"),
            Kind::Grype => (&["db", "status", "--output=json"], "/built"),
        };
        let output = self.run(&self.workspace, arguments).await?;
        let status: Value = serde_json::from_slice(&output).unwrap_or_default();
        let built = unix_ms(&status, field)
            .ok_or_else(|| format!("{} has no vulnerability database", self.kind.name()))?;
        // Otherwise each worker has whichever Java database its scans have made Trivy download.
        let java = unix_ms(&status, "/JavaDB/UpdatedAt").filter(|_| self.is_offline());
        Ok(built + java.map_or(0, |java| java_offset_ms(built, java)))
    }

    /// Asks each time, because the program can be replaced, and Trivy downloads its Java database
    /// when it first needs it.
    pub(crate) async fn origin(&self) -> Result<Origin, String> {
        let (arguments, field) = match self.kind {
            Kind::Trivy => (["version", "--format=json"], "Version"),
            Kind::Grype => (["version", "--output=json"], "version"),
        };
        let output = timeout(VERSION_TIMEOUT, self.run(&self.workspace, &arguments)).await;
        let output = output.map_err(|error| error.to_string())??;
        let status: Value = serde_json::from_slice(&output).unwrap_or_default();
        let version = status[field].as_str().unwrap_or_default();
        let mut scanner = format!("{} {version}", self.kind.name());
        // Some distributions build every release of Trivy as `dev`.
        if !version.contains(|it: char| it.is_ascii_digit()) {
            scanner += &format!(" of {} bytes", self.size().unwrap_or_default());
        }
        Ok(Origin {
            scanner,
            java_unix_ms: unix_ms(&status, "/JavaDB/UpdatedAt").unwrap_or_default(),
        })
    }

    /// Returns the size of the program's file.
    fn size(&self) -> Option<u64> {
        let directories = std::env::var_os("PATH").unwrap_or_default();
        let mut files = std::env::split_paths(&directories).map(|it| it.join(&self.path));
        files.find_map(|it| Some(it.metadata().ok()?.len()))
    }

    /// Lets the program download its database, if a newer one is due or `is_outdated`.
    pub(crate) async fn update(&self, directory: &Path, is_outdated: bool) -> Result<(), String> {
        let arguments: &[_] = match self.kind {
            Kind::Trivy => &["image", "--download-db-only", "--timeout=1h"],
            Kind::Grype => &["db", "update"],
        };
        // Trivy keeps a database for a day, although newer ones are published meanwhile.
        if is_outdated && self.kind == Kind::Trivy {
            if std::env::var_os("TRIVY_CONFIG").is_some() {
                // Only Trivy knows where that file puts the cache.
                self.run(directory, &["clean", "--vuln-db"]).await?;
            } else if let Some(cache) = trivy_cache::find() {
                return Box::pin(self.download_again(directory, arguments, &cache)).await;
            }
        }
        self.run(directory, arguments).await.map(drop)
    }

    /// Downloads into an empty cache, so that scans continue and a failure keeps the database.
    async fn download_again(
        &self,
        directory: &Path,
        arguments: &[&str],
        cache: &Path,
    ) -> Result<(), String> {
        let empty = tempfile::tempdir_in(cache).map_err(failed)?;
        let mut command = self.command(directory, arguments);
        process::output("trivy", command.env("TRIVY_CACHE_DIR", empty.path())).await?;
        trivy_cache::install(&empty.path().join("db"), &cache.join("db"), "trivy.db").await
    }

    /// Returns whether a mirrored file of this type is a database of this scanner.
    pub(crate) fn accepts(&self, media_type: &str) -> bool {
        matches!(media_type, TRIVY_DATABASE | TRIVY_JAVA_DATABASE) == (self.kind == Kind::Trivy)
    }

    /// Installs a mirrored database from a file in a temporary directory.
    pub(crate) async fn install(&self, file: &Path, media_type: &str) -> Result<(), String> {
        let directory = file.parent().unwrap_or(file);
        if self.kind == Kind::Grype {
            let name = grype_file_name(file).await.map_err(failed)?;
            fs::rename(file, directory.join(name))
                .await
                .map_err(failed)?;
            return self.run(directory, &["db", "import", name]).await.map(drop);
        }
        let (name, database) = match media_type {
            TRIVY_DATABASE => ("db", "trivy.db"),
            _ => ("java-db", "trivy-java.db"),
        };
        let unpacked = directory.join(name);
        fs::create_dir(&unpacked).await.map_err(failed)?;
        let mut tar = Command::new("tar");
        tar.arg("-xzf").arg(file).arg("-C").arg(&unpacked);
        process::output("tar", &mut tar).await?;
        trivy_cache::install(&unpacked, &self.cache().join(name), database).await
    }

    /// Scans the image layout in `directory`. With `needs_sbom`, the scanner also writes an SBOM if
    /// it can.
    pub(crate) async fn scan(&self, directory: &Path, needs_sbom: bool) -> Result<Scanned, String> {
        match self.kind {
            Kind::Trivy => {
                let input = format!("--input={}", image::NAME);
                self.trivy(directory, ["image", &input], needs_sbom).await?;
                if needs_sbom {
                    let arguments = ["convert", "--format=cyclonedx", REPORT_FILE];
                    // The verdict does not depend on the SBOM.
                    let _ = self.write(directory, &arguments, SBOM_FILE).await;
                }
            }
            Kind::Grype => self.grype(directory, "oci-dir", needs_sbom).await?,
        }
        self.read(directory, true).await
    }

    /// Scans an SBOM in an empty directory. Its file has the layout's name, which appears in reports.
    pub(crate) async fn rescan(&self, directory: &Path, sbom: Vec<u8>) -> Result<Scanned, String> {
        let written = fs::write(directory.join(image::NAME), sbom).await;
        written.map_err(failed)?;
        match self.kind {
            Kind::Trivy => self.trivy(directory, ["sbom", image::NAME], true).await?,
            Kind::Grype => self.grype(directory, "sbom", false).await?,
        }
        self.read(directory, false).await
    }

    /// Returns whether the Alpine image in `directory` is checked against the advisories of its own
    /// release. Trivy prefers the release of the image's repositories, which only its log names.
    pub(crate) async fn follows_alpine_release(&self, directory: &Path) -> bool {
        if self.kind != Kind::Trivy {
            return true;
        }
        let input = format!("--input={}", image::NAME);
        let options = ["image", &input, "--quiet=false", "--pkg-types=os"];
        let mut command = self.command(directory, &[&options[..], &TRIVY_SCAN].concat());
        let mut sink = tokio::io::sink();
        let log = process::write_output("trivy", &mut command, &mut sink, OUTPUT_BYTES_MAX);
        let Ok(Ok(log)) = timeout(self.timeout, log).await else {
            return false;
        };
        let value = |key: &str| log.split_once(key)?.1.split('"').next();
        let repository = value(" repository=\"");
        repository.is_some_and(|it| it.is_empty() || Some(it) == value("os_version=\""))
    }

    async fn read(&self, directory: &Path, has_read_layers: bool) -> Result<Scanned, String> {
        let (report, sbom) = (directory.join(REPORT_FILE), directory.join(SBOM_FILE));
        let recording = Recording {
            scanner: Some(self.kind.name()),
            has_sources: false,
            lacks_packages: false,
            end_of_life: None,
        };
        let read = spawn_blocking(move || {
            let report = reduce::read(&report)?;
            Ok(Scanned {
                fingerprint: summarize(&report, recording)?.fingerprint,
                report,
                is_sbom_reduced: sbom.metadata().is_ok_and(|it| it.len() > REPORT_BYTES_MAX),
                sbom: reduce::read(&sbom)
                    .ok()
                    .and_then(|it| Inventory::parse(&it)),
                has_read_layers,
            })
        });
        read.await.map_err(|error| error.to_string())?
    }

    async fn trivy(
        &self,
        directory: &Path,
        [command, input]: [&str; 2],
        lists_packages: bool,
    ) -> Result<(), String> {
        let packages = format!("--list-all-pkgs={lists_packages}");
        let timeout = format!("--timeout={}s", self.timeout.as_secs() + 1);
        let arguments = [&[command, input, &packages, &timeout][..], &TRIVY_SCAN].concat();
        self.write(directory, &arguments, REPORT_FILE).await
    }

    async fn grype(&self, directory: &Path, scheme: &str, needs_sbom: bool) -> Result<(), String> {
        let input = format!("{scheme}:{}", image::NAME);
        let sbom = format!("--output=cyclonedx-json={SBOM_FILE}");
        let mut arguments = vec![input.as_str(), "--output=json"];
        arguments.extend(needs_sbom.then_some(sbom.as_str()));
        self.write(directory, &arguments, REPORT_FILE).await
    }
}

/// Returns whether a scan failed for want of a database that only some images need.
pub(crate) fn lacks_database(reason: &str) -> bool {
    reason.contains("Unable to initialize the Java DB")
}

/// Grype recognizes the format of a database by the name of its file.
async fn grype_file_name(file: &Path) -> std::io::Result<&'static str> {
    Ok(match image::magic(file).await?[..] {
        [0x1f, 0x8b, ..] => "database.tar.gz",
        [b'S', b'Q', b'L', b'i'] => "vulnerability.db",
        _ => "database.tar.zst",
    })
}

/// Returns less than a second, and more for a newer Java database. The registry knows a database only
/// by its build time, so adding this to it makes a new Java database renew the verdicts.
fn java_offset_ms(main_unix_ms: u64, java_unix_ms: u64) -> u64 {
    const HOUR_MS: u64 = 3_600_000;
    let earliest_unix_ms = main_unix_ms.saturating_sub(500 * HOUR_MS);
    (java_unix_ms.saturating_sub(earliest_unix_ms) / HOUR_MS).min(999)
}

/// Returns the time at a JSON pointer.
fn unix_ms(document: &Value, pointer: &str) -> Option<u64> {
    let time = DateTime::parse_from_rfc3339(document.pointer(pointer)?.as_str()?).ok()?;
    time.timestamp_millis().try_into().ok()
}
