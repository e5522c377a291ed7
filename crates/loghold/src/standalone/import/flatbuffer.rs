//! A minimal `FlatBuffers` reader that bounds-checks every offset. Malformed input yields an error, never a panic.

/// The result of a read. The error describes what is malformed, and at which byte.
pub(crate) type ReadResult<T> = Result<T, String>;

/// A view of a `FlatBuffers` table.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Table<'a> {
    buffer: &'a [u8],
    at: usize,
    /// The vtable, which holds the offset of each field.
    vtable: &'a [u8],
}

/// A view of a `FlatBuffers` vector. The element type is not stored, so the caller must use the matching iterator.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Vector<'a> {
    buffer: &'a [u8],
    at: usize,
    len: usize,
}

/// Returns the table that the first four bytes of the buffer point to.
pub(crate) fn root(buffer: &[u8]) -> ReadResult<Table<'_>> {
    Table::at(buffer, follow_offset(buffer, 0)?)
}

impl<'a> Table<'a> {
    fn at(buffer: &'a [u8], at: usize) -> ReadResult<Table<'a>> {
        // The position of the vtable is that of the table minus a signed offset. It usually lies before the
        // table.
        let offset = isize::try_from(i32::from_le_bytes(read_array(buffer, at)?)).ok();
        let vtable_at = offset
            .and_then(|offset| at.checked_sub_signed(offset))
            .ok_or_else(|| format!("the table at byte {at} has its field list outside the file"))?;
        let len = usize::from(u16::from_le_bytes(read_array(buffer, vtable_at)?));
        let vtable = buffer.get(vtable_at..).and_then(|rest| rest.get(..len));
        let vtable = vtable
            .filter(|vtable| vtable.len() >= 4 && vtable.len() % 2 == 0)
            .ok_or_else(|| format!("the field list at byte {vtable_at} has an invalid length"))?;
        Ok(Table { buffer, at, vtable })
    }

    /// Returns the buffer position of the field with vtable index `slot`, or `None` if the table omits that field.
    fn field(&self, slot: usize) -> Option<usize> {
        let offset = u16::from_le_bytes(*self.vtable.get(4 + 2 * slot..)?.first_chunk()?);
        (offset > 0).then(|| self.at + usize::from(offset))
    }

    pub(crate) fn u64(&self, slot: usize) -> ReadResult<Option<u64>> {
        Ok(self.bytes(slot)?.map(u64::from_le_bytes))
    }

    /// Returns an inline struct of `N` bytes.
    pub(crate) fn bytes<const N: usize>(&self, slot: usize) -> ReadResult<Option<[u8; N]>> {
        let Some(at) = self.field(slot) else { return Ok(None) };
        read_array(self.buffer, at).map(Some)
    }

    /// Returns a string of at most `len_max` bytes.
    pub(crate) fn string(&self, slot: usize, len_max: usize) -> ReadResult<Option<&'a str>> {
        let Some(vector) = self.vector(slot, 1)? else { return Ok(None) };
        if vector.len > len_max {
            return Err(format!("the string at byte {} is longer than {len_max} bytes", vector.at));
        }
        let bytes = vector.buffer.get(vector.at..vector.at + vector.len).unwrap_or_default();
        std::str::from_utf8(bytes)
            .map(Some)
            .map_err(|_| format!("the string at byte {} is not UTF-8", vector.at))
    }

    /// Returns a vector of tables.
    pub(crate) fn table_vector(&self, slot: usize) -> ReadResult<Option<Vector<'a>>> {
        self.vector(slot, 4)
    }

    /// Returns a vector of `u16`.
    pub(crate) fn u16_vector(&self, slot: usize) -> ReadResult<Option<Vector<'a>>> {
        self.vector(slot, 2)
    }

    fn vector(&self, slot: usize, stride: usize) -> ReadResult<Option<Vector<'a>>> {
        let Some(field_at) = self.field(slot) else { return Ok(None) };
        let len_at = follow_offset(self.buffer, field_at)?;
        let len = read_offset(self.buffer, len_at)?;
        let at = len_at + 4;
        let end = len.checked_mul(stride).and_then(|bytes| at.checked_add(bytes));
        if end.is_none_or(|end| end > self.buffer.len()) {
            return Err(format!(
                "the vector at byte {len_at} declares {len} elements, more than the file can contain"
            ));
        }
        Ok(Some(Vector { buffer: self.buffer, at, len }))
    }
}

impl<'a> Vector<'a> {
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// Returns the tables that the elements point to.
    pub(crate) fn iter_tables(self) -> impl Iterator<Item = ReadResult<Table<'a>>> {
        (0..self.len)
            .map(move |index| Table::at(self.buffer, follow_offset(self.buffer, self.at + 4 * index)?))
    }

    /// Returns the elements of a vector of `u16`.
    pub(crate) fn iter_u16(&self) -> impl Iterator<Item = u16> + 'a {
        let bytes = self.buffer.get(self.at..self.at + 2 * self.len).unwrap_or_default();
        bytes.as_chunks().0.iter().copied().map(u16::from_le_bytes)
    }
}

/// Returns the position that the unsigned offset at `at` points to. The target is always after `at`, so references
/// cannot form a cycle.
fn follow_offset(buffer: &[u8], at: usize) -> ReadResult<usize> {
    let target = at.checked_add(read_offset(buffer, at)?);
    target
        .filter(|&target| target > at && target < buffer.len())
        .ok_or_else(|| format!("the reference at byte {at} points outside the file"))
}

fn read_offset(buffer: &[u8], at: usize) -> ReadResult<usize> {
    let offset = u32::from_le_bytes(read_array(buffer, at)?);
    usize::try_from(offset).map_err(|_| format!("the number at byte {at} is too large for this platform"))
}

fn read_array<const N: usize>(buffer: &[u8], at: usize) -> ReadResult<[u8; N]> {
    let bytes = buffer.get(at..).and_then(<[u8]>::first_chunk);
    bytes.copied().ok_or_else(|| format!("the file ends before byte {at} + {N}"))
}

#[cfg(test)]
mod tests;
