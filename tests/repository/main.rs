//! The parts of this repository agree with each other: layers, documents, packages, and the
//! program's own texts.

mod advice;
mod architecture;
mod backup;
mod codes;
mod docs;
mod french;
mod package;
mod real;
mod recipes;
mod scenarios;
