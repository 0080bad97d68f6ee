//! A program written against the public Rust API of the releases. It must keep compiling.
//!
//! `embedding` uses the API as an outside program does. The other modules list what 0.2.0
//! exported, and `v0_3` to `v0_5` what later releases added. Never edit them to make a change
//! compile: keep the old name in `compat`, or add a new type instead of a field or variant.
//! Generated protobuf types are not listed, because they may gain fields and variants.

#![allow(
    dead_code,
    unused_imports,
    unused_variables,
    reason = "the items only need to compile"
)]

/// Fails to compile if an item is no longer exported at its path.
macro_rules! names {
    ($($($module:ident ::)+ { $($name:ident),* };)*) => {$(
        const _: () = {
            use $($module ::)+ { $($name),* };
        };
    )*};
}

/// Fails to compile if a struct lost a field, or gained one that would break a struct literal.
macro_rules! structs {
    ($($name:path { $($fields:tt)* };)*) => {$(
        const _: fn() = || {
            let _ = |value: &_| {
                let $name { $($fields)* } = value;
            };
        };
    )*};
}

/// Fails to compile if an exhaustive match on an enum would.
macro_rules! enums {
    ($($name:ty { $($variant:ident $(($($items:tt)*))? $({ $($fields:tt)* })?),* };)*) => {$(
        const _: () = {
            type Enum = $name;
            fn check(value: &Enum) {
                match value {
                    $(Enum::$variant $(($($items)*))? $({ $($fields)* })? => {})*
                }
            }
        };
    )*};
}

/// Fails to compile if a non-exhaustive enum lost a variant, or a variant changed its fields.
macro_rules! variants {
    ($($name:ty { $($variant:ident $(($($items:tt)*))? $({ $($fields:tt)* })?),* };)*) => {$(
        const _: () = {
            type Enum = $name;
            fn check(value: &Enum) -> bool {
                false $(|| matches!(value, Enum::$variant $(($($items)*))? $({ $($fields)* })?))*
            }
        };
    )*};
}

/// Fails to compile if a type lost a method or an associated constant.
macro_rules! members {
    ($($name:ty { $($member:ident),* };)*) => {$(
        const _: fn() = || {
            $(let _ = <$name>::$member;)*
        };
    )*};
}

mod cluster;
mod embedding;
mod node;
mod proto;
mod storage;
mod v0_3;
mod v0_4;
mod v0_5;
