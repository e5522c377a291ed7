//! Builds and matches in full each public type that was exhaustive at commit 8d27d24. A program may do the same,
//! so a new field or variant would break it, and breaks this test first. New public types are
//! `#[non_exhaustive]`, so that they can grow.
#![cfg(test)]

/// Takes each struct apart, and builds it again.
macro_rules! structs {
    ($($name:ident $fields:tt,)*) => {
        $(const _: fn($name) -> $name = |$name $fields| $name $fields;)*
    };
}

/// Matches all variants of each enum, and builds them again.
macro_rules! enums {
    ($($name:ident { $($variant:ident $(($($item:ident),*))? $({$($field:ident),*})?),* },)*) => {
        $(const _: fn($name) -> $name = |value| match value {
            $($name::$variant $(($($item),*))? $({$($field),*})? => $name::$variant $(($($item),*))? $({$($field),*})?,)*
        };)*
    };
}

/// The same for enums that may get more variants. Those that they have may get no more fields.
macro_rules! variants {
    ($($name:ident { $($variant:ident $(($($item:ident),*))? $({$($field:ident),*})?),* },)*) => {
        $(const _: fn($name) -> $name = |value| match value {
            $($name::$variant $(($($item),*))? $({$($field),*})? => $name::$variant $(($($item),*))? $({$($field),*})?,)*
            other => other,
        };)*
    };
}

mod data_manager;
mod object_cache;
mod rtrans;
mod sealer;
