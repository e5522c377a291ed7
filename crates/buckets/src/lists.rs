//! `Lists`: asks a bucket for one page of a list at a time, with the bucket's own prefixes and tokens.

use std::fmt;
use std::sync::Arc;

use object_store::list::{PaginatedListOptions, PaginatedListStore};
use object_store::path::Path;
use object_store::{Extensions, Result};

use crate::page::{Line, Page, Query};
use crate::verbatim::Lines;

/// The lists of a bucket, or of a folder in it. Cloning is cheap.
#[derive(Clone)]
pub struct Lists {
    store: Arc<dyn PaginatedListStore>,
    /// Empty, or the folder with a slash at its end.
    root: Arc<str>,
}

impl Lists {
    pub(crate) fn new(store: Arc<dyn PaginatedListStore>) -> Lists {
        Lists { store, root: "".into() }
    }

    /// Returns the lists of a folder. Their keys begin below it.
    #[must_use]
    pub fn below(self, folder: &Path) -> Lists {
        if folder.as_ref().is_empty() { self } else { Lists { root: format!("{folder}/").into(), ..self } }
    }

    /// Returns a page, which takes one request. Keys that are not plain paths are left out, because they cannot
    /// be read.
    pub async fn page(&self, query: &Query) -> Result<Page> {
        let prefix = format!("{}{}", self.root, query.prefix);
        let is_after = query.token.is_none() && !query.after.is_empty();
        // If the last line was a group, all of its keys come before this character.
        let is_after_group = query.needs_order && query.group_of(&query.after) == Some(&query.after);
        let beyond = if is_after_group { "\u{10ffff}" } else { "" };
        let mut extensions = Extensions::new();
        extensions.insert(Lines::default());
        let options = PaginatedListOptions {
            offset: is_after.then(|| format!("{}{}{beyond}", self.root, query.after)),
            delimiter: (!query.delimiter.is_empty()).then(|| query.delimiter.clone().into()),
            max_keys: Some(query.lines_max),
            page_token: query.token.clone(),
            extensions,
        };
        let mut found =
            self.store.list_paginated(Some(&*prefix).filter(|prefix| !prefix.is_empty()), options).await?;
        let Lines(mut lines) = found.result.extensions.remove().unwrap_or_default();
        // The library has only read the elements that were not understood before it.
        lines.extend(found.result.objects.into_iter().map(Line::from));
        let below = |line: Line| Some(Line { key: line.key.strip_prefix(&*self.root)?.to_owned(), ..line });
        let mut lines: Vec<Line> = lines.into_iter().filter_map(below).collect();
        let last = lines.iter().map(|line| &line.key).max().cloned();
        let is_readable = |line: &Line| line.is_plain() || (line.object.is_none() && query.delimiter != "/");
        // Azure begins with the key itself.
        let is_repeated =
            |line: &Line| is_after && line.key == query.after && (line.object.is_some() || is_after_group);
        lines.retain(|line| is_readable(line) && !is_repeated(line));
        Ok(Page { lines, token: found.page_token.filter(|token| !token.is_empty()), last })
    }
}

impl fmt::Debug for Lists {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Lists").field("root", &self.root).finish_non_exhaustive()
    }
}
