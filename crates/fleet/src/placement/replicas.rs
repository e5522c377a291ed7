//! `Replicas`: which worker has which chunk. This is both the input and the result of the placement algorithm. A
//! fleet may have ten million replicas, so each takes only four bytes.

/// A copy of a chunk on a worker: the worker's index in the low 30 bits, and the flags `HELD` and `LEAVING`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Replica(u32);

const HELD: u32 = 1 << 31;
const LEAVING: u32 = 1 << 30;

impl Replica {
    /// Marks an empty slot in [`Replicas`].
    pub(crate) const NONE: Replica = Replica(LEAVING - 1);

    /// Returns a replica that is assigned to the worker with this index, but not downloaded yet.
    pub fn planned(worker: u32) -> Replica {
        Replica(worker & (LEAVING - 1))
    }

    /// Returns the same replica, marked as present on its worker.
    #[must_use]
    pub fn held(self) -> Replica {
        Replica(self.0 | HELD)
    }

    /// Returns the same replica, marked as leaving: it is dropped once other workers have the chunk.
    #[must_use]
    pub fn leaving(self) -> Replica {
        Replica(self.0 | LEAVING)
    }

    /// Returns the same replica, no longer marked as leaving.
    pub(crate) fn staying(self) -> Replica {
        Replica(self.0 & !LEAVING)
    }

    /// Returns the index of the worker.
    pub fn worker(self) -> usize {
        (self.0 & (LEAVING - 1)) as usize
    }

    /// Returns whether the replica is present on its worker.
    pub fn is_held(self) -> bool {
        self.0 & HELD != 0
    }

    /// Returns whether the replica will be dropped once other workers have the chunk.
    pub fn is_leaving(self) -> bool {
        self.0 & LEAVING != 0
    }
}

/// The replicas of all chunks, in one flat array that is grouped by chunk.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Replicas {
    /// The offset in `all` of each chunk's first replica, followed by the length of `all`.
    starts: Vec<u32>,
    all: Vec<Replica>,
}

impl Replicas {
    /// Collects the replicas of `chunks` chunks. `produce` must emit each replica with its chunk index, in any order.
    /// It is called twice: first to count the replicas, and then to store them.
    pub fn gather(chunks: usize, produce: impl Fn(&mut dyn FnMut(usize, Replica))) -> Replicas {
        let mut starts = vec![0_u32; chunks + 1];
        produce(&mut |chunk, _| {
            if let Some(count) = starts.get_mut(chunk + 1) {
                *count += 1;
            }
        });

        // A prefix sum turns the counts into offsets.
        let mut sum = 0;
        for start in &mut starts {
            sum += *start;
            *start = sum;
        }

        let mut all = vec![Replica::NONE; sum as usize];
        let mut next_free_slots = starts.clone();
        produce(&mut |chunk, replica| {
            if let Some(index) = next_free_slots.get_mut(chunk)
                && let Some(slot) = all.get_mut(*index as usize)
            {
                *slot = replica;
                *index += 1;
            }
        });
        Replicas { starts, all }
    }

    /// Returns the number of chunks.
    pub fn chunks(&self) -> usize {
        self.starts.len().saturating_sub(1)
    }

    /// Returns the replicas of a chunk.
    pub fn of(&self, chunk: usize) -> &[Replica] {
        self.all.get(self.range(chunk)).unwrap_or_default()
    }

    pub(crate) fn of_mut(&mut self, chunk: usize) -> &mut [Replica] {
        let range = self.range(chunk);
        self.all.get_mut(range).unwrap_or_default()
    }

    fn range(&self, chunk: usize) -> std::ops::Range<usize> {
        match self.starts.get(chunk..chunk + 2) {
            Some(&[start, end]) => start as usize..end as usize,
            _ => 0..0,
        }
    }

    /// Returns a copy without the empty slots, and with the `added` replicas, each given with its chunk index.
    pub(crate) fn with(&self, added: &[(u32, Replica)]) -> Replicas {
        Replicas::gather(self.chunks(), |emit| {
            for chunk in 0..self.chunks() {
                let existing_replicas = self.of(chunk).iter().filter(|replica| **replica != Replica::NONE);
                existing_replicas.for_each(|replica| emit(chunk, *replica));
            }
            for (chunk, replica) in added {
                emit(*chunk as usize, *replica);
            }
        })
    }
}
