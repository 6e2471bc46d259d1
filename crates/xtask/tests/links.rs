//! Checks relative links, images, anchors and source paths in Markdown files, and references to the manual in all
//! files.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
};

/// Directories of build output, dependencies and fuzzer input.
const SKIPPED: [&str; 5] = ["target", "node_modules", "__pycache__", "corpus", "milena-data"];

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").canonicalize().unwrap()
}

fn text_files(directory: &Path) -> BTreeMap<PathBuf, String> {
    let mut files = BTreeMap::new();
    for entry in fs::read_dir(directory).unwrap().map(Result::unwrap) {
        let (path, name, kind) = (entry.path(), entry.file_name().display().to_string(), entry.file_type().unwrap());
        let is_hidden = name.starts_with('.') && !matches!(name.as_str(), ".github" | ".cargo");
        if kind.is_dir() && !is_hidden && !SKIPPED.contains(&name.as_str()) {
            files.extend(text_files(&path));
        } else if kind.is_file()
            && let Ok(text) = fs::read_to_string(&path)
        {
            files.insert(path, text);
        }
    }
    files
}

fn is_markdown(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "md")
}

/// The lines outside fenced code blocks.
fn prose(markdown: &str) -> impl Iterator<Item = &str> {
    let mut in_block = false;
    markdown.lines().filter(move |line| {
        let is_fence = line.trim_start().starts_with("```");
        in_block ^= is_fence;
        !in_block && !is_fence
    })
}

/// The anchors that GitHub gives the headings.
fn anchors(markdown: &str) -> BTreeSet<String> {
    let mut anchors = BTreeSet::new();
    for heading in prose(markdown).filter_map(|line| line.strip_prefix('#')?.trim_start_matches('#').strip_prefix(' '))
    {
        let text = links(heading).iter().fold(heading.to_owned(), |text, link| text.replace(&format!("]({link})"), ""));
        let mut slug = text.trim().to_lowercase().replace(' ', "-");
        slug.retain(|char| char.is_alphanumeric() || "-_".contains(char));
        let (mut anchor, mut repeats) = (slug.clone(), 0);
        while !anchors.insert(anchor) {
            repeats += 1;
            anchor = format!("{slug}-{repeats}");
        }
    }
    anchors
}

/// The targets of inline links, images, link definitions and HTML attributes.
fn links(markdown: &str) -> Vec<String> {
    let mut links = Vec::new();
    for paragraph in prose(markdown).collect::<Vec<_>>().join("\n").split("\n\n") {
        let text = paragraph.split('`').step_by(2).collect::<String>();
        let inline =
            ["](", " src=\"", " srcset=\"", " href=\""].into_iter().flat_map(|start| text.split(start).skip(1));
        let defined = text.lines().filter(|line| line.starts_with('[') && !line.starts_with("[^"));
        let defined = defined.filter_map(|line| line.split_once(']')?.1.strip_prefix(": "));
        links.extend(inline.chain(defined).filter_map(|rest| rest.split([')', '"', ' ']).next()).map(str::to_owned));
    }
    links
}

/// The pages that a text names by their path from the repository root. URLs count only if they are Milena's.
fn mentions(text: &str) -> Vec<&str> {
    let ends_path = |char: char| !char.is_alphanumeric() && !"/-_.#".contains(char);
    let paths = text.match_indices("docs/").filter_map(|(at, _)| {
        let prefix = text[..at].rsplit(ends_path).next()?;
        let path = text[at..].split(ends_path).next()?.trim_end_matches('.');
        let is_foreign = prefix.starts_with("//") && !prefix.contains("milena");
        (!is_foreign && is_markdown(Path::new(path.split('#').next()?))).then_some(path)
    });
    paths.collect()
}

/// The source files and directories that a page names in inline code.
fn source_paths(markdown: &str) -> Vec<&str> {
    let is_source = |code: &&str| {
        let is_file = [".rs", ".py", ".java", ".go", ".js", ".sh"].iter().any(|extension| code.ends_with(extension));
        code.chars().all(|char| char.is_alphanumeric() || "/-_.".contains(char))
            && (code.starts_with("crates/") || code.ends_with(".rs") || is_file && code.contains('/'))
    };
    prose(markdown).flat_map(|line| line.split('`').skip(1).step_by(2)).filter(is_source).collect()
}

/// The file that a link in `page` leads to.
fn resolve(page: &Path, link: &str) -> Result<PathBuf, &'static str> {
    let (path, anchor) = link.split_once('#').unwrap_or((link, ""));
    let target = match path.strip_prefix('/') {
        Some(path) => root().join(path),
        None if path.is_empty() => page.to_owned(),
        None => page.with_file_name(path),
    };
    let target = target.canonicalize().map_err(|_| "no such file")?;
    if !anchor.is_empty() && is_markdown(&target) && !anchors(&fs::read_to_string(&target).unwrap()).contains(anchor) {
        return Err("no such heading");
    }
    Ok(target)
}

#[test]
fn links_and_references_to_the_manual_resolve() {
    let (root, mut broken, mut checked) = (root(), Vec::new(), 0);
    for (file, text) in text_files(&root) {
        let mut targets = if is_markdown(&file) { links(&text) } else { Vec::new() };
        targets.retain(|link| !link.contains(':'));
        targets.extend(mentions(&text).into_iter().map(|path| format!("/{path}")));
        checked += targets.len();
        for link in targets {
            if let Err(reason) = resolve(&file, &link) {
                broken.push(format!("{}: {link}: {reason}", file.strip_prefix(&root).unwrap().display()));
            }
        }
    }
    assert!(checked > 100, "found only {checked} links");
    assert!(broken.is_empty(), "broken links:\n{}", broken.join("\n"));
}

/// A page may leave out the beginning of a path, such as the crate that it is about.
#[test]
fn source_paths_exist() {
    let (files, mut missing, mut checked) = (text_files(&root()), Vec::new(), 0);
    let known: BTreeSet<&Path> = files.keys().flat_map(|file| file.ancestors()).collect();
    for (page, text) in files.iter().filter(|(file, _)| is_markdown(file)) {
        for path in source_paths(text) {
            checked += 1;
            if !page.with_file_name(path).exists() && !known.iter().any(|known| known.ends_with(path)) {
                missing.push(format!("{}: {path}", page.strip_prefix(root()).unwrap().display()));
            }
        }
    }
    assert!(checked > 20, "found only {checked} paths");
    assert!(missing.is_empty(), "missing source files:\n{}", missing.join("\n"));
}

/// A subdirectory may list its pages in an index of its own.
#[test]
fn the_index_lists_every_page() {
    let (mut pages, mut indexes) = (text_files(&root().join("docs")), vec![root().join("docs/README.md")]);
    pages.remove(&indexes[0]).expect("the manual has an index");
    while let Some(index) = indexes.pop() {
        for page in links(&fs::read_to_string(&index).unwrap()).iter().filter_map(|link| resolve(&index, link).ok()) {
            if pages.remove(&page).is_some() && page.ends_with("README.md") {
                indexes.push(page);
            }
        }
    }
    let unlisted = pages.keys().filter(|page| is_markdown(page)).collect::<Vec<_>>();
    assert!(unlisted.is_empty(), "add these pages to docs/README.md: {unlisted:#?}");
}

#[test]
fn anchors_match_those_of_github() {
    let found = anchors("# TLS (SSL) & `a_b.c`\n```sh\n# comment\n```\n## Limits\n### Limits\n## [A](b.md)\n#1\n");
    assert_eq!(Vec::from_iter(found), ["a", "limits", "limits-1", "tls-ssl--a_bc"]);
}

#[test]
fn links_are_found_outside_code() {
    let page = "[`a`\nb](a.md#b) ![](c.png \"title\") `[x](y)` <img src=\"d.svg\">\n```\n[x](y)\n```\n[e]: e.md\n";
    assert_eq!(links(page), ["a.md#b", "c.png", "d.svg", "e.md"]);
    let message = "See docs/README.md. Not docs/{name}.md or https://example.org/docs/other.md";
    assert_eq!(mentions(message), ["docs/README.md"]);
}

#[test]
fn missing_files_and_headings_are_reported() {
    let page = root().join("README.md");
    assert_eq!(resolve(&page, "missing.md"), Err("no such file"));
    assert_eq!(resolve(&page, "#missing"), Err("no such heading"));
    assert_eq!(resolve(&page, "LICENSE"), Ok(root().join("LICENSE")));
}
