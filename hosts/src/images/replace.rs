//! Turns a real directory into an image of it. Files that the image leaves as they are are not touched, so they keep
//! their inode numbers and their extended attributes.

use super::{
    Image,
    content::Content,
    disk::Id,
    image::{Body, Item},
};
use crate::durability::page::PAGE;
use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, OpenOptions, Permissions},
    io,
    os::unix::fs::{FileExt, PermissionsExt},
    path::Path,
};

/// The inodes that get a new file, and those whose content changes.
pub(super) struct Touched {
    pub(super) recreated: BTreeSet<Id>,
    pub(super) patched: BTreeSet<Id>,
}

/// The pages in which two contents differ.
fn differing_pages<'a>(old: &'a Content, new: &'a Content) -> impl Iterator<Item = u64> + 'a {
    let indexes = BTreeSet::from_iter(old.pages().keys().chain(new.pages().keys()).copied());
    indexes.into_iter().filter(|index| old.page(*index).bytes != new.page(*index).bytes)
}

/// The bytes of `old` that `new` has cut off or replaced.
fn lost_bytes(old: &Content, new: &Content) -> u64 {
    let common = old.len().min(new.len());
    let in_page = |index: u64| {
        let pairs = old.page(index).bytes.iter().zip(&new.page(index).bytes);
        pairs.take(common.saturating_sub(index * PAGE) as usize).filter(|(a, b)| a != b).count() as u64
    };
    old.len().abs_diff(new.len()) + differing_pages(old, new).map(in_page).sum::<u64>()
}

fn patch(path: &Path, old: &Content, new: &Content) -> io::Result<()> {
    fs::set_permissions(path, Permissions::from_mode(0o600))?;
    let file = OpenOptions::new().write(true).open(path)?;
    file.set_len(new.len())?;
    differing_pages(old, new).filter(|index| index * PAGE < new.len()).try_for_each(|index| {
        file.write_all_at(&new.page(index).bytes[..PAGE.min(new.len() - index * PAGE) as usize], index * PAGE)
    })
}

impl Image {
    /// The files whose content differs in `now`, each with its content there and here.
    fn changed<'a>(&'a self, now: &'a Image) -> Vec<(&'a Item, &'a Content, &'a Content)> {
        let content = |item: &'a Item| if let Body::File(it) = &item.body { Some(&**it) } else { None };
        let old = BTreeMap::from_iter(now.items.iter().filter_map(|it| Some((it.inode?, content(it)?))));
        let both = self.items.iter().filter_map(|it| Some((it, *old.get(&it.inode?)?, content(it)?)));
        both.filter(|(_, old, new)| !std::ptr::eq(*old, *new) && old.digest() != new.digest()).collect()
    }

    pub(super) fn lost_bytes(&self, now: &Image) -> u64 {
        self.changed(now).into_iter().map(|(_, old, new)| lost_bytes(old, new)).sum()
    }

    /// The paths that keep the inode which they have in `now`, and whether those are all paths of both images.
    fn staying(&self, now: &Image) -> (BTreeSet<&Path>, bool) {
        let names =
            |image: &Image| BTreeMap::from_iter(image.items.iter().map(|it| (it.path.clone(), it.inode)));
        let (old, new, mut stays) = (names(now), names(self), BTreeSet::new());
        let is_same_tree = old == new;
        for item in &self.items {
            let is_first_name = !matches!(item.body, Body::HardLink(_));
            let has_parent = item.path.parent().is_none_or(|parent| stays.contains(parent));
            if has_parent && (is_same_tree || is_first_name && old.get(&item.path) == Some(&item.inode)) {
                stays.insert(&*item.path);
            }
        }
        (stays, is_same_tree)
    }

    /// What [`Image::replace`] would do.
    pub(super) fn touched(&self, now: &Image) -> Touched {
        let (stays, _) = self.staying(now);
        let is_new = |item: &&Item| !stays.contains(&*item.path) && !matches!(item.body, Body::HardLink(_));
        Touched {
            recreated: self.items.iter().filter(is_new).filter_map(|item| item.inode).collect(),
            patched: self.changed(now).into_iter().filter_map(|(item, ..)| item.inode).collect(),
        }
    }

    /// Changes `root`, which has what `now` has, into this image. Both are of one snapshot, with paths relative to `root`.
    /// Returns how many files have lost data, and how many bytes.
    pub(super) fn replace(&self, now: &Image, root: &Path) -> io::Result<(u64, u64)> {
        let (stays, is_same_tree) = self.staying(now);
        let is_moved = |item: &&Item| !stays.contains(&*item.path);
        let is_directory = |item: &&Item| matches!(item.body, Body::Directory);
        for item in now.items.iter().filter(is_directory).filter(|_| !is_same_tree) {
            fs::set_permissions(root.join(&item.path), Permissions::from_mode(0o700))?;
        }
        for item in now.items.iter().rev().filter(is_moved) {
            if is_directory(&item) {
                fs::remove_dir(root.join(&item.path))
            } else {
                fs::remove_file(root.join(&item.path))
            }?;
        }
        self.items.iter().filter(is_moved).try_for_each(|item| item.create(root))?;
        let changed = self.changed(now);
        for (item, old, new) in changed.iter().filter(|(item, ..)| !is_moved(item)) {
            patch(&root.join(&item.path), old, new)?;
            item.set_attributes(&root.join(&item.path))?;
        }
        for item in
            self.items.iter().rev().filter(|item| is_moved(item) || is_directory(item) && !is_same_tree)
        {
            item.set_attributes(&root.join(&item.path))?;
        }
        Ok((changed.len() as u64, self.lost_bytes(now)))
    }
}
