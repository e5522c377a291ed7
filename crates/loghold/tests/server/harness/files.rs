//! Inspects and changes the files of a test server, as an operator or a failing disk would. Paths are relative.

use std::fs;
use std::io::Write;
use std::path::Path;

use parquet::arrow::arrow_reader::ParquetRecordBatchReader;

use super::{SECRET, TestServer, wait_until};

impl TestServer {
    /// Returns a stopped server whose data directory is a copy of a fixture.
    pub(crate) fn from_fixture(name: &str) -> TestServer {
        let server = TestServer::stopped();
        copy_tree(
            &Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures").join(name),
            &server.path("data"),
        );
        server
    }

    pub(crate) fn write(&self, file: &str, content: impl AsRef<[u8]>) {
        fs::create_dir_all(self.path(file).parent().unwrap()).unwrap();
        fs::write(self.path(file), content).unwrap();
    }

    /// Appends to a file, as the program that logs to it would.
    pub(crate) fn grow(&self, file: &str, content: impl AsRef<[u8]>) {
        fs::create_dir_all(self.path(file).parent().unwrap()).unwrap();
        let mut file = fs::File::options().create(true).append(true).open(self.path(file)).unwrap();
        file.write_all(content.as_ref()).unwrap();
    }

    /// Creates the single log `log`, and `plan.toml`, which seals it into the table `d.t` with a column `n`.
    pub(crate) fn write_plan(&self) {
        self.run("log --log log init");
        let plan = format!(
            "dataset = 'd'
             store = '{}'
             numbering = 'one-per-block'
             finality = {{ lag = 0 }}
             cut = {{ records = 30 }}
             table = [{{ file = 't.parquet', columns = [{{ name = 'n', type = 'i64' }}] }}]",
            self.url("plan-store")
        );
        self.write("plan.toml", plan);
    }

    pub(crate) fn url(&self, path: &str) -> String {
        url::Url::from_file_path(self.path(path)).unwrap().into()
    }

    pub(crate) fn read(&self, file: &str) -> String {
        fs::read_to_string(self.path(file)).expect(file)
    }

    pub(crate) fn exists(&self, path: &str) -> bool {
        self.path(path).exists()
    }

    /// Removes a file or a directory tree.
    pub(crate) fn remove(&self, path: &str) {
        if self.path(path).is_dir() {
            fs::remove_dir_all(self.path(path)).expect(path);
        } else {
            fs::remove_file(self.path(path)).expect(path);
        }
    }

    pub(crate) fn rename(&self, from: &str, to: &str) {
        fs::rename(self.path(from), self.path(to)).expect(from);
    }

    pub(crate) fn copy(&self, from: &str, to: &str) {
        copy_tree(&self.path(from), &self.path(to));
    }

    /// Kills the server, and replaces its data directory.
    pub(crate) fn restore(&mut self, backup: &str) {
        self.kill();
        self.remove("data");
        self.rename(backup, "data");
    }

    /// Replaces the first occurrence of `old` in a file.
    pub(crate) fn replace(&self, file: &str, old: &str, new: &str) {
        let mut bytes = fs::read(self.path(file)).expect(file);
        let start = find(&bytes, old).unwrap_or_else(|| panic!("{file} lacks {old}"));
        bytes.splice(start..start + old.len(), new.bytes());
        self.write(file, bytes);
    }

    /// Overwrites the first page header of a chunk's Parquet file.
    pub(crate) fn corrupt_chunk(&self, chunk: &str) {
        let file = format!("{chunk}/records.parquet");
        let mut bytes = fs::read(self.path(&file)).unwrap();
        bytes[4..6].copy_from_slice(b"XX");
        self.write(&file, bytes);
    }

    /// Returns the sorted entries of a directory. One that the server has removed meanwhile has none.
    pub(crate) fn list(&self, dir: &str) -> Vec<String> {
        let entries = fs::read_dir(self.path(dir)).into_iter().flatten().flatten();
        let mut paths: Vec<_> =
            entries.map(|entry| format!("{dir}/{}", entry.file_name().display())).collect();
        paths.sort();
        paths
    }

    /// Returns all regular files below a directory.
    pub(crate) fn files(&self, dir: &str) -> Vec<String> {
        let mut files = Vec::new();
        for path in self.list(dir) {
            if self.path(&path).is_file() {
                files.push(path);
            } else {
                files.extend(self.files(&path));
            }
        }
        files
    }

    /// Returns the numbered `manifests` or `epochs` of a table, oldest first.
    pub(crate) fn numbered(&self, table: &str, kind: &str) -> Vec<String> {
        self.numbered_in(&format!("data/store/default/{table}/{kind}"))
    }

    fn numbered_in(&self, dir: &str) -> Vec<String> {
        let mut files = self.list(dir);
        files.retain(|file| file.starts_with(&format!("{dir}/0")) && file.rsplit('.').next() == Some("json"));
        files
    }

    /// Returns the committed chunk directories of a table in record order, including replaced ones.
    ///
    /// A chunk that races with a new epoch is written twice, and its first directory is never committed.
    pub(crate) fn chunks(&self, table: &str) -> Vec<String> {
        self.chunks_in("data/store", table)
    }

    /// Like `chunks`, for a store outside the data directory.
    pub(crate) fn chunks_in(&self, store: &str, table: &str) -> Vec<String> {
        let files =
            ["manifests", "epochs"].map(|kind| self.numbered_in(&format!("{store}/default/{table}/{kind}")));
        let metadata: String = files.iter().flatten().map(|file| self.read(file)).collect();
        let mut chunks = self.list(&format!("{store}/default/{table}/chunks"));
        chunks.retain(|chunk| metadata.contains(&format!("\"chunks/{}\"", file_name(chunk))));
        chunks.sort_by_key(|chunk| file_name(chunk).split('-').next().unwrap().parse::<u64>().unwrap());
        chunks
    }

    pub(crate) fn wait_first_epoch(&self, table: &str) {
        wait_until("the first epoch begins", || {
            self.exists(&format!("data/store/default/{table}/epochs/recent"))
        });
    }

    /// Returns the files below a directory that contain [`SECRET`]: plain, in hex, in a Parquet row, a base, or an Iceberg manifest.
    pub(crate) fn files_with_secret(&self, dir: &str) -> Vec<String> {
        let mut files = self.files(dir);
        files.retain(|file| fs::read(self.path(file)).is_ok_and(has_secret));
        files
    }
}

pub(crate) fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap()
}

fn has_secret(bytes: Vec<u8>) -> bool {
    if find(&bytes, SECRET).is_some() || find(&bytes, &hex::encode(SECRET)).is_some() {
        return true;
    }
    if bytes.starts_with(b"Obj\x01") && find(&bytes, "deflate").is_some() {
        return has_secret(inflate_manifest(&bytes));
    }
    if bytes.starts_with(b"\x28\xb5\x2f\xfd") {
        return zstd::decode_all(bytes.as_slice()).is_ok_and(has_secret);
    }
    if !(bytes.starts_with(b"PAR1") && bytes.ends_with(b"PAR1")) {
        return false;
    }
    // Batches have one row, because Arrow's debug output omits the middle of a long array.
    let mut rows = ParquetRecordBatchReader::try_new(bytes::Bytes::from(bytes), 1).unwrap();
    rows.any(|row| format!("{:?}", row.unwrap()).contains(SECRET))
}

/// Returns the entries of a stored Iceberg manifest. Its one block lies between two sync markers, after two numbers.
fn inflate_manifest(file: &[u8]) -> Vec<u8> {
    let (file, marker) = file.split_last_chunk::<16>().unwrap();
    let block = &file[file.windows(16).position(|window| window == marker).unwrap() + 16..];
    let deflated = block.splitn(3, |byte| *byte < 0x80).nth(2).unwrap();
    let mut entries = Vec::new();
    std::io::copy(&mut flate2::read::DeflateDecoder::new(deflated), &mut entries).unwrap();
    entries
}

fn find(bytes: &[u8], needle: &str) -> Option<usize> {
    memchr::memmem::find(bytes, needle.as_bytes())
}

/// Skips `hold`, the data manager's directory with the control socket.
fn copy_tree(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let target = to.join(entry.file_name());
        if entry.path().is_file() {
            fs::copy(entry.path(), target).unwrap();
        } else if entry.file_name() != "hold" {
            copy_tree(&entry.path(), &target);
        }
    }
}
