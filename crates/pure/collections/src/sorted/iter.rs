//! Iterates over a map or a part of it: the rest of one chunk, whole chunks, and the beginning of another.

use std::{iter::FusedIterator, slice, vec};

use super::{Chunk, Place, SortedMap};

/// Entries of a map, in the order of their keys.
pub struct Iter<'a, K, V> {
    front: slice::Iter<'a, (K, V)>,
    whole: slice::Iter<'a, Chunk<K, V>>,
    back: slice::Iter<'a, (K, V)>,
}

/// Entries of a map, in the order of their keys, with mutable values.
pub struct IterMut<'a, K, V> {
    front: slice::IterMut<'a, (K, V)>,
    whole: slice::IterMut<'a, Chunk<K, V>>,
    back: slice::IterMut<'a, (K, V)>,
}

/// Keys of a map, in order.
pub struct Keys<'a, K, V>(pub(super) Iter<'a, K, V>);

/// Values of a map, in the order of their keys.
pub struct Values<'a, K, V>(pub(super) Iter<'a, K, V>);

/// All entries of a consumed map, in the order of their keys.
pub struct IntoIter<K, V> {
    front: vec::IntoIter<(K, V)>,
    whole: vec::IntoIter<Chunk<K, V>>,
    left: usize,
}

impl<'a, K, V> Iter<'a, K, V> {
    pub(super) fn all(chunks: &'a [Chunk<K, V>]) -> Self {
        Self { front: [].iter(), whole: chunks.iter(), back: [].iter() }
    }

    pub(super) fn between(chunks: &'a [Chunk<K, V>], from: Place, to: Place) -> Self {
        let part = |chunk: usize, from: usize, to: Option<usize>| {
            let entries = chunks.get(chunk).map_or(&[][..], |entries| entries);
            entries.get(from..to.unwrap_or(entries.len())).unwrap_or_default().iter()
        };
        if from.0 >= to.0 {
            let front = if from.0 == to.0 { part(from.0, from.1, Some(to.1)) } else { [].iter() };
            return Self { front, whole: [].iter(), back: [].iter() };
        }
        Self {
            front: part(from.0, from.1, None),
            whole: chunks[from.0 + 1..to.0].iter(),
            back: part(to.0, 0, Some(to.1)),
        }
    }
}

impl<'a, K, V> IterMut<'a, K, V> {
    pub(super) fn all(chunks: &'a mut [Chunk<K, V>]) -> Self {
        Self { front: [].iter_mut(), whole: chunks.iter_mut(), back: [].iter_mut() }
    }

    pub(super) fn between(chunks: &'a mut [Chunk<K, V>], from: Place, to: Place) -> Self {
        let mut all = Self::all(&mut []);
        if from.0 > to.0 {
            return all;
        }
        let (chunks, last) = chunks.split_at_mut(to.0);
        let last = last.first_mut().map_or(&mut [][..], |entries| &mut entries[..to.1]);
        if from.0 == to.0 {
            all.front = last.get_mut(from.1..).unwrap_or_default().iter_mut();
        } else if let Some((first, whole)) = chunks[from.0..].split_first_mut() {
            all = Self { front: first[from.1..].iter_mut(), whole: whole.iter_mut(), back: last.iter_mut() };
        }
        all
    }
}

/// `next` and `next_back` are the same for shared and mutable references, except for the iterator over a chunk.
macro_rules! walk {
    ($name:ident, $iter:ident, $($mutable:tt)?) => {
        impl<'a, K, V> Iterator for $name<'a, K, V> {
            type Item = (&'a K, &'a $($mutable)? V);

            fn next(&mut self) -> Option<Self::Item> {
                crate::visits::add(1);
                loop {
                    if let Some((key, value)) = self.front.next() {
                        return Some((key, value));
                    }
                    match self.whole.next() {
                        Some(chunk) => self.front = chunk.$iter(),
                        None => return self.back.next().map(|(key, value)| (&*key, value)),
                    }
                }
            }

            fn size_hint(&self) -> (usize, Option<usize>) {
                let whole = self.whole.as_slice().iter().map(Vec::len).sum::<usize>();
                let len = self.front.len() + whole + self.back.len();
                (len, Some(len))
            }
        }

        impl<K, V> DoubleEndedIterator for $name<'_, K, V> {
            fn next_back(&mut self) -> Option<Self::Item> {
                crate::visits::add(1);
                loop {
                    if let Some((key, value)) = self.back.next_back() {
                        return Some((key, value));
                    }
                    match self.whole.next_back() {
                        Some(chunk) => self.back = chunk.$iter(),
                        None => return self.front.next_back().map(|(key, value)| (&*key, value)),
                    }
                }
            }
        }

        impl<K, V> ExactSizeIterator for $name<'_, K, V> {}
        impl<K, V> FusedIterator for $name<'_, K, V> {}
    };
}

walk!(Iter, iter,);
walk!(IterMut, iter_mut, mut);

impl<K, V> Clone for Iter<'_, K, V> {
    fn clone(&self) -> Self {
        Self { front: self.front.clone(), whole: self.whole.clone(), back: self.back.clone() }
    }
}

/// An iterator over one half of each entry.
macro_rules! half {
    ($name:ident, $item:ident, $entry:pat => $half:ident) => {
        impl<K, V> Clone for $name<'_, K, V> {
            fn clone(&self) -> Self {
                Self(self.0.clone())
            }
        }

        impl<'a, K, V> Iterator for $name<'a, K, V> {
            type Item = &'a $item;

            fn next(&mut self) -> Option<&'a $item> {
                self.0.next().map(|$entry| $half)
            }

            fn size_hint(&self) -> (usize, Option<usize>) {
                self.0.size_hint()
            }
        }

        impl<K, V> DoubleEndedIterator for $name<'_, K, V> {
            fn next_back(&mut self) -> Option<Self::Item> {
                self.0.next_back().map(|$entry| $half)
            }
        }

        impl<K, V> ExactSizeIterator for $name<'_, K, V> {}
        impl<K, V> FusedIterator for $name<'_, K, V> {}
    };
}

half!(Keys, K, (key, _) => key);
half!(Values, V, (_, value) => value);

impl<K, V> Iterator for IntoIter<K, V> {
    type Item = (K, V);

    fn next(&mut self) -> Option<(K, V)> {
        let entry = loop {
            if let Some(entry) = self.front.next() {
                break entry;
            }
            self.front = self.whole.next()?.into_iter();
        };
        self.left -= 1;
        Some(entry)
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.left, Some(self.left))
    }
}

impl<K, V> ExactSizeIterator for IntoIter<K, V> {}
impl<K, V> FusedIterator for IntoIter<K, V> {}

impl<K, V> IntoIterator for SortedMap<K, V> {
    type Item = (K, V);
    type IntoIter = IntoIter<K, V>;

    fn into_iter(self) -> IntoIter<K, V> {
        IntoIter { front: Vec::new().into_iter(), whole: self.chunks.into_iter(), left: self.len }
    }
}

impl<'a, K, V> IntoIterator for &'a SortedMap<K, V> {
    type Item = (&'a K, &'a V);
    type IntoIter = Iter<'a, K, V>;

    fn into_iter(self) -> Iter<'a, K, V> {
        self.iter()
    }
}

impl<'a, K, V> IntoIterator for &'a mut SortedMap<K, V> {
    type Item = (&'a K, &'a mut V);
    type IntoIter = IterMut<'a, K, V>;

    fn into_iter(self) -> IterMut<'a, K, V> {
        self.iter_mut()
    }
}
