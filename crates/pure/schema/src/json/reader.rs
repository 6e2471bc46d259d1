//! Reads JSON value by value, so that the caller decides which parts need a tree.

use super::{Node, compact, lexer::Lexer};
use crate::Invalid;

/// Each method consumes one value. It accepts the same texts as [`Node::parse`], and reports the same errors.
pub struct Reader<'a> {
    lexer: Lexer<'a>,
    depth: usize,
    keys: Vec<&'a [u8]>,
}

#[allow(clippy::missing_errors_doc)]
impl<'a> Reader<'a> {
    /// Reads a whole text. `read` must consume one value.
    pub fn read<T>(text: &'a str, read: impl FnOnce(&mut Self) -> Result<T, Invalid>) -> Result<T, Invalid> {
        let mut reader = Self { lexer: Lexer::new(text, false), depth: 0, keys: Vec::new() };
        let value = read(&mut reader)?;
        reader.lexer.finish().map(|()| value)
    }

    /// Calls `member` with each key of an object, including duplicates; it must consume the value. Skips a value that
    /// is not an object, and then returns `false`.
    pub fn object(&mut self, mut member: impl FnMut(&mut Self, &str) -> Result<(), Invalid>) -> Result<bool, Invalid> {
        self.nested(b'{', |reader, is_first| match reader.lexer.key(is_first)? {
            Some(key) => member(reader, &key).map(|()| true),
            None => Ok(false),
        })
    }

    /// The same for the items of an array.
    pub fn list(&mut self, mut item: impl FnMut(&mut Self) -> Result<(), Invalid>) -> Result<bool, Invalid> {
        self.nested(b'[', |reader, is_first| match reader.lexer.has_item(is_first)? {
            true => item(reader).map(|()| true),
            false => Ok(false),
        })
    }

    /// `part` reads the next member or item, and returns whether there was one.
    fn nested(
        &mut self,
        opening: u8,
        mut part: impl FnMut(&mut Self, bool) -> Result<bool, Invalid>,
    ) -> Result<bool, Invalid> {
        if self.depth == super::DEPTH_MAX || !self.lexer.open(opening) {
            return self.node().map(|_| false);
        }
        self.depth += 1;
        let mut is_first = true;
        while part(self, is_first)? {
            is_first = false;
        }
        self.depth -= 1;
        Ok(true)
    }

    /// The value as a tree.
    pub fn node(&mut self) -> Result<Node, Invalid> {
        Node::read(&mut self.lexer, self.depth)
    }

    /// The value as [`Node::write`] prints it, usually without building the tree. The result is never longer than its
    /// input, and is not charged to the memory budget.
    pub fn compact(&mut self) -> Result<String, Invalid> {
        if let Some((text, end)) = compact::value(self.lexer.text, self.lexer.at, self.depth, &mut self.keys) {
            self.lexer.at = end;
            return Ok(text);
        }
        let mut text = String::new();
        self.node()?.write(false, &mut text);
        Ok(text)
    }
}
