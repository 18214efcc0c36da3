"""Builds the manual into a directory, and the developers' book below it. Fails on mdBook warnings and dead links."""

import html
import os
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import unquote, urlsplit


def dead_links(book: Path) -> Iterator[str]:
    pages = {path: path.read_text(encoding="utf-8") for path in book.rglob("*.html")}
    for page, text in pages.items():
        for link in re.findall(r'<(?:a|img)\b[^>]*? (?:href|src)="([^"]*)"', text):
            url = urlsplit(html.unescape(link))
            if url.scheme:
                continue
            target = (page.parent / unquote(url.path)).resolve() if url.path else page
            has_anchor = not url.fragment or f' id="{unquote(url.fragment)}"' in pages.get(target, "")
            if not (target.is_relative_to(book) and target.is_file() and has_anchor):
                yield f"{page.relative_to(book)}: dead link: {link}"


def build_book(source: Path, destination: Path) -> None:
    build = subprocess.run(
        ["mdbook", "build", str(source), "--dest-dir", str(destination)],
        env={**os.environ, "MDBOOK_LOG": "warn"},
        stderr=subprocess.PIPE,
        text=True,
        check=False,
    )
    if build.returncode or build.stderr:
        sys.exit(f"mdbook failed or warned:\n{build.stderr}")


def main() -> None:
    book = Path(sys.argv[1]).resolve()
    docs = Path(__file__).resolve().parent.parent / "docs"
    # The output mirrors the sources, so that relative links between the books work. A build empties its destination.
    build_book(docs, book)
    build_book(docs / "dev", book / "dev")
    if dead := list(dead_links(book)):
        sys.exit("\n".join(dead))
    print(book / "index.html")


if __name__ == "__main__":
    main()
