//! A single node with two directories, and the images that it must keep.

use std::fs;
use std::path::{Path, PathBuf};

use roadstead_tests::archive::assert_pulls;
use roadstead_tests::cli::{CliOutput, run_cli};
use roadstead_tests::client::Image;
use roadstead_tests::moving::{self, configure, directory};
use roadstead_tests::{Registry, Repository, Setup, process};

/// Slow enough that a test acts before the copy is complete.
pub(super) const START_SLOWLY: &str = "start --bandwidth 1";

pub(super) struct Scenario {
    pub(super) node: Registry,
    pub(super) old: PathBuf,
    pub(super) new: PathBuf,
    pub(super) images: Vec<Image>,
}

impl Scenario {
    /// Starts a node that has `storage.next` and two images.
    pub(super) fn start() -> Self {
        Self::start_with(Setup::empty())
    }

    pub(super) fn start_with(setup: Setup) -> Self {
        let setup = setup
            .with("http", "addr: 127.0.0.1:{port}")
            .with("cluster", "datadir: {folder}/metadata");
        let node = Registry::prepare(setup);
        let [old, new] = ["old", "new"].map(|name| node.directory().join(name));
        let mut scenario = Self {
            node,
            old,
            new,
            images: Vec::new(),
        };
        scenario.use_both();
        scenario.node.run();
        scenario.push();
        scenario.push();
        scenario
    }

    pub(super) fn app(&self) -> Repository {
        self.node.repository("app")
    }

    /// Pushes an image whose tag is `v` and its position in `images`.
    pub(super) fn push(&mut self) {
        let number = self.images.len();
        let image = self.app().push_image(&format!("v{number}"), number as u64);
        self.images.push(image);
    }

    pub(super) fn run(&self, arguments: &str) -> CliOutput {
        moving::run(&self.node, arguments)
    }

    #[track_caller]
    pub(super) fn must(&self, arguments: &str) {
        let output = self.run(arguments);
        assert_eq!(output.code, Some(0), "{output:?}\n{}", self.node.logs());
    }

    /// Runs another command, which must succeed.
    #[track_caller]
    pub(super) fn admin(&self, arguments: &str) -> CliOutput {
        run_cli(&self.node, &Vec::from_iter(arguments.split(' '))).expect_exit(0)
    }

    pub(super) fn use_both(&self) {
        let next = directory(&self.new);
        configure(&self.node, &directory(&self.old), Some(&next));
    }

    pub(super) fn use_only(&self, root: &Path) {
        configure(&self.node, &directory(root), None);
    }

    #[track_caller]
    pub(super) fn assert_images(&self) {
        for (number, image) in self.images.iter().enumerate() {
            assert_pulls(&self.app(), &format!("v{number}"), image);
        }
    }

    /// Removes the other store, restarts on `root`, and checks every image.
    #[track_caller]
    pub(super) fn assert_complete(&mut self, root: &Path) {
        assert!(self.node.stop().success());
        let other = if root == self.new {
            &self.old
        } else {
            &self.new
        };
        let _ = fs::remove_dir_all(other);
        self.use_only(root);
        self.node.run();
        self.assert_images();
        self.admin("verify --hash");
    }

    pub(super) fn lose_metadata(&mut self) {
        self.node.kill();
        fs::remove_dir_all(self.node.directory().join("metadata")).expect("it exists");
    }

    /// Runs `roadstead cluster restore ARGUMENTS` with the node's configuration.
    pub(super) fn restore(&self, arguments: &str) -> CliOutput {
        let mut command = process::command();
        command.args(["cluster", "restore", "--take-over", "--config"]);
        command.arg(self.node.config()).args(arguments.split(' '));
        command.current_dir(self.node.directory());
        command.output().expect("the binary starts").into()
    }
}

/// Returns the files of all uploads in a store.
pub(super) fn objects(root: &Path) -> Vec<PathBuf> {
    let entries = |path: PathBuf| fs::read_dir(path).into_iter().flatten().flatten();
    let shards = entries(root.join("roadstead/v1/objects"));
    let files = shards.flat_map(|shard| entries(shard.path()));
    files.map(|file| file.path()).collect()
}

/// Returns the object with this content.
pub(crate) fn find(root: &Path, content: &[u8]) -> Option<PathBuf> {
    let mut objects = objects(root).into_iter();
    objects.find(|path| fs::read(path).is_ok_and(|found| found == content))
}

pub(super) fn marker(root: &Path) -> String {
    fs::read_to_string(root.join("roadstead/v1/cluster")).expect("a marker")
}
