//! The command lines of Trivy and Grype.

use std::cell::Cell;
use std::path::{Path, PathBuf};
use std::time::Duration;

use chrono::DateTime;
use clap::ValueEnum;
use roadstead_cluster::scans::SCANNERS;
use roadstead_crash::bound;
use serde_json::{Value, json};
use tokio::fs;
use tokio::process::Command;
use tokio::time::timeout;

use super::limits::{OUTPUT_BYTES_MAX, VERSION_TIMEOUT};
use super::workspace::failed;
use super::{Settings, image, process, reduce};
use crate::supply_chain::vulnerabilities::{REPORT_BYTES_MAX, summarize};

const TRIVY_DATABASE: &str = "application/vnd.aquasec.trivy.db.layer.v1.tar+gzip";
const TRIVY_JAVA_DATABASE: &str = "application/vnd.aquasec.trivy.javadb.layer.v1.tar+gzip";

const REPORT_FILE: &str = "report.json";
const SBOM_FILE: &str = "sbom.json";

/// A supported scanner.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Kind {
    Trivy,
    Grype,
}

impl Kind {
    pub(super) fn name(self) -> &'static str {
        SCANNERS[self as usize]
    }
}

pub(super) struct Program {
    kind: Kind,
    path: PathBuf,
    workspace: PathBuf,
    timeout: Duration,
    is_offline: bool,
    /// Whether the databases come from the registry. They are then kept in the workspace.
    pub(super) is_mirrored: Cell<bool>,
}

impl Program {
    /// Checks that the program runs.
    pub(super) async fn find(settings: &Settings, workspace: &Path) -> Result<Self, String> {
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

    pub(super) fn is_offline(&self) -> bool {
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
        process::write_output(self.kind.name(), &mut command, &mut file, limit).await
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
    pub(super) async fn database_unix_ms(&self) -> Result<u64, String> {
        let (arguments, field): (&[_], _) = match self.kind {
            Kind::Trivy => (&["version", "--format=json"], "/VulnerabilityDB/UpdatedAt"),
            Kind::Grype => (&["db", "status", "--output=json"], "/built"),
        };
        let output = self.run(&self.workspace, arguments).await?;
        let status: Value = serde_json::from_slice(&output).unwrap_or_default();
        let built = status.pointer(field).and_then(Value::as_str);
        built
            .and_then(|text| DateTime::parse_from_rfc3339(text).ok())
            .and_then(|time| time.timestamp_millis().try_into().ok())
            .ok_or_else(|| format!("{} has no vulnerability database", self.kind.name()))
    }

    /// Lets the program download its database, if a newer one is due or `is_outdated`.
    pub(super) async fn update(&self, directory: &Path, is_outdated: bool) -> Result<(), String> {
        let arguments: &[_] = match self.kind {
            Kind::Trivy => &["image", "--download-db-only", "--timeout=1h"],
            Kind::Grype => &["db", "update"],
        };
        // Trivy keeps a database for a day, although newer ones are published meanwhile.
        if is_outdated && self.kind == Kind::Trivy {
            self.run(directory, &["clean", "--vuln-db"]).await?;
        }
        self.run(directory, arguments).await.map(drop)
    }

    /// Returns whether a mirrored file of this type is a database of this scanner.
    pub(super) fn accepts(&self, media_type: &str) -> bool {
        matches!(media_type, TRIVY_DATABASE | TRIVY_JAVA_DATABASE) == (self.kind == Kind::Trivy)
    }

    /// Installs a mirrored database from a file in a temporary directory.
    pub(super) async fn install(&self, file: &Path, media_type: &str) -> Result<(), String> {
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
        let installed = self.cache().join(name);
        fs::create_dir_all(&installed).await.map_err(failed)?;
        // Running scans keep the file that they have opened.
        for file in [database, "metadata.json"] {
            let moved = fs::rename(unpacked.join(file), installed.join(file)).await;
            moved.map_err(|error| format!("cannot install {file} from the archive: {error}"))?;
        }
        Ok(())
    }

    /// Scans the image layout in `directory`. Returns a valid report, and an SBOM if `sbom_of`
    /// names the image and the scanner could write one.
    pub(super) async fn scan(
        &self,
        directory: &Path,
        sbom_of: Option<String>,
    ) -> Result<(Vec<u8>, Vec<u8>), String> {
        match self.kind {
            Kind::Trivy => self.trivy(directory, sbom_of.is_some()).await?,
            Kind::Grype => self.grype(directory, sbom_of.is_some()).await?,
        }
        let directory = directory.to_owned();
        let read = tokio::task::spawn_blocking(move || {
            let report = reduce::read(&directory.join(REPORT_FILE))?;
            summarize(&report, None)?;
            let sbom =
                |name: String| name_sbom(&reduce::read(&directory.join(SBOM_FILE)).ok()?, &name);
            Ok((report, sbom_of.and_then(sbom).unwrap_or_default()))
        });
        read.await.map_err(|error| error.to_string())?
    }

    async fn trivy(&self, directory: &Path, needs_sbom: bool) -> Result<(), String> {
        let input = format!("--input={}", image::NAME);
        let packages = format!("--list-all-pkgs={needs_sbom}");
        let timeout = format!("--timeout={}s", self.timeout.as_secs() + 1);
        let arguments = [
            "image",
            &input,
            "--format=json",
            "--scanners=vuln",
            "--skip-db-update",
            // Files in the image must not cause requests.
            "--offline-scan",
            // The cache on disk admits only one scan at a time.
            "--cache-backend=memory",
            &packages,
            &timeout,
        ];
        self.write(directory, &arguments, REPORT_FILE).await?;
        if needs_sbom {
            let arguments = ["convert", "--format=cyclonedx", REPORT_FILE];
            // The verdict does not depend on the SBOM.
            let _ = self.write(directory, &arguments, SBOM_FILE).await;
        }
        Ok(())
    }

    async fn grype(&self, directory: &Path, needs_sbom: bool) -> Result<(), String> {
        let input = format!("oci-dir:{}", image::NAME);
        let sbom = format!("--output=cyclonedx-json={SBOM_FILE}");
        let mut arguments = vec![input.as_str(), "--output=json"];
        arguments.extend(needs_sbom.then_some(sbom.as_str()));
        self.write(directory, &arguments, REPORT_FILE).await
    }
}

/// Returns whether a scan failed for want of a database that only some images need.
pub(super) fn lacks_database(reason: &str) -> bool {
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

/// Names the image in a CycloneDX document, and removes the findings, which become outdated.
fn name_sbom(content: &[u8], name: &str) -> Option<Vec<u8>> {
    let mut document: Value = serde_json::from_slice(content).ok()?;
    let fields = document.as_object_mut()?;
    fields.remove("vulnerabilities");
    fields.entry("components").or_insert_with(|| json!([]));
    let image = document.pointer_mut("/metadata/component")?;
    let reference = image.get("bom-ref")?.clone();
    *image = json!({ "bom-ref": reference, "type": "container", "name": name });
    let content = serde_json::to_vec(&document).ok()?;
    Some(content).filter(|it| it.len() as u64 <= REPORT_BYTES_MAX)
}
