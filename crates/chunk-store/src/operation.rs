//! `Operation`: the kinds of requests to a bucket, each of which needs a separate permission. Pure.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Operation {
    Read,
    List,
    Write,
    Delete,
}

impl Operation {
    /// Returns the name of the required permission at the cloud provider of a URL scheme.
    pub(crate) fn permission(self, scheme: &str) -> Option<&'static str> {
        Some(match (scheme, self) {
            ("s3", Operation::Read) => "s3:GetObject",
            ("s3", Operation::List) => "s3:ListBucket",
            ("s3", Operation::Write) => "s3:PutObject",
            ("s3", Operation::Delete) => "s3:DeleteObject",
            ("gs", Operation::Read) => "storage.objects.get",
            ("gs", Operation::List) => "storage.objects.list",
            ("gs", Operation::Write) => "storage.objects.create",
            ("gs", Operation::Delete) => "storage.objects.delete",
            ("az" | "abfs", Operation::Read | Operation::List) => "containers/blobs/read",
            ("az" | "abfs", Operation::Write) => "containers/blobs/write",
            ("az" | "abfs", Operation::Delete) => "containers/blobs/delete",
            _ => return None,
        })
    }
}
