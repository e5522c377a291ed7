//! Spill files in the working directory. They have no names, so the kernel deletes each when it is closed, however the
//! query or the process ends. The server grants the disk space for them in steps.

use std::error::Error;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Wake, Waker};
use std::thread::Thread;

use bytes::Bytes;
use datafusion::error::{DataFusionError, Result};
use datafusion::execution::{SpillFile, SpillWriter, TempFileFactory};
use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};
use query_wire::{EngineRequest, QueryError, QueryErrorKind, SPILL_GRANT_BYTES};

use crate::ipc::{ServerLink, locked};

const READ_BYTES: usize = 128 << 10;

/// Creates the spill files of one query.
pub(crate) struct SpillFiles(Arc<Quota>);

/// The disk space of one query.
struct Quota {
    link: ServerLink,
    /// The size of all open files.
    used: AtomicU64,
    /// What is left of the server's last grant.
    granted: Mutex<usize>,
}

/// A handle on a spill file. `DataFusion` has one writer for each file, and may read while that appends.
#[derive(Clone)]
struct Handle(Arc<UnnamedFile>);

struct UnnamedFile {
    file: File,
    bytes: AtomicU64,
    quota: Arc<Quota>,
}

impl SpillFiles {
    pub(crate) fn new(link: &ServerLink) -> SpillFiles {
        SpillFiles(Arc::new(Quota { link: link.clone(), used: 0.into(), granted: 0.into() }))
    }
}

impl TempFileFactory for SpillFiles {
    fn create_temp_file(&self, _description: &str) -> Result<Arc<dyn SpillFile>> {
        let file = create_unnamed_file().map_err(|error| disk_error(&error))?;
        Ok(Arc::new(Handle(Arc::new(UnnamedFile { file, bytes: 0.into(), quota: Arc::clone(&self.0) }))))
    }
}

fn create_unnamed_file() -> io::Result<File> {
    static FILES: AtomicU64 = AtomicU64::new(0);
    // If a crash leaves a file with this name, the server's next start removes it.
    let name = format!("query-{}-{}", std::process::id(), FILES.fetch_add(1, Ordering::Relaxed));
    host::create_unnamed_file(".".as_ref(), &name)
}

impl Quota {
    /// Returns how many of the `wanted` bytes may be written now.
    fn take(&self, wanted: usize) -> io::Result<usize> {
        let mut granted = locked(&self.granted);
        if *granted == 0 {
            let request = EngineRequest::SpillSpace(self.used.load(Ordering::Relaxed));
            block_on(self.link.request(request)).map_err(io::Error::other)?;
            *granted = SPILL_GRANT_BYTES;
        }
        let bytes = wanted.min(*granted);
        *granted -= bytes;
        Ok(bytes)
    }
}

impl SpillFile for Handle {
    fn size(&self) -> Option<u64> {
        Some(self.0.bytes.load(Ordering::Relaxed))
    }

    fn read_stream(&self) -> Result<BoxStream<'static, Result<Bytes>>> {
        let source = Arc::clone(&self.0);
        let mut offset = 0;
        let read = move || {
            let mut buffer = vec![0; READ_BYTES];
            match source.file.read_at(&mut buffer, offset) {
                Ok(0) => None,
                Ok(len) => {
                    offset += len as u64;
                    buffer.truncate(len);
                    Some(Ok(Bytes::from(buffer)))
                }
                Err(error) => Some(Err(disk_error(&error).into())),
            }
        };
        Ok(stream::iter(std::iter::from_fn(read)).boxed())
    }

    fn open_writer(&self) -> Result<Box<dyn SpillWriter>> {
        Ok(Box::new(self.clone()))
    }
}

impl io::Write for Handle {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        let UnnamedFile { file, bytes, quota } = &*self.0;
        let (data, _) = data.split_at(quota.take(data.len())?);
        quota.used.fetch_add(data.len() as u64, Ordering::Relaxed);
        let offset = bytes.fetch_add(data.len() as u64, Ordering::Relaxed);
        file.write_all_at(data, offset).map_err(|error| disk_error(&error))?;
        Ok(data.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl SpillWriter for Handle {
    fn finish(&mut self) -> Result<()> {
        Ok(())
    }
}

impl Drop for UnnamedFile {
    fn drop(&mut self) {
        self.quota.used.fetch_sub(*self.bytes.get_mut(), Ordering::Relaxed);
    }
}

fn disk_error(error: &io::Error) -> io::Error {
    let message = format!("the query does not fit in memory, and cannot spill to disk: {error}");
    io::Error::other(QueryError::new(QueryErrorKind::Disk, message))
}

/// Returns the failure of a spill file that has caused `error`, if any.
pub(crate) fn spill_error(error: &DataFusionError) -> Option<QueryError> {
    std::iter::successors(Some(error as &dyn Error), |&error| error.source())
        .find_map(|error| error.downcast_ref::<io::Error>()?.get_ref()?.downcast_ref::<QueryError>())
        .cloned()
}

/// Blocks a worker thread until the server responds, because `DataFusion` writes some spill files synchronously. That
/// cannot deadlock: responses arrive on a thread outside the runtime.
fn block_on<T>(response: impl Future<Output = T>) -> T {
    struct Unparker(Thread);

    impl Wake for Unparker {
        fn wake(self: Arc<Self>) {
            self.0.unpark();
        }
    }

    let waker = Waker::from(Arc::new(Unparker(std::thread::current())));
    // Tokio would otherwise withhold the response from a task that has used up its scheduling budget.
    let mut response = pin!(tokio::task::coop::unconstrained(response));
    loop {
        match response.as_mut().poll(&mut Context::from_waker(&waker)) {
            Poll::Ready(value) => return value,
            Poll::Pending => std::thread::park(),
        }
    }
}
