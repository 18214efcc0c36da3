"""Lists a crate's public paths from its rustdoc JSON, and inlines the crates that it re-exports.

cargo-semver-checks reads one crate at a time. Without inlining, it reports an item that moved to another crate as
missing, and checks none of its fields, variants or methods.
"""

import json
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any

OWN_CRATE_ID = 0
DOC_HIDDEN = {"other": "#[doc(hidden)]"}
# Every other integer in an item is an item ID.
NON_ID_FIELDS = {"attrs", "crate_id", "span"}


def public_items(crate: Any, ids: list[int]) -> Iterator[Any]:
    items = (crate["index"].get(str(item_id)) for item_id in ids)
    return (item for item in items if item and item["visibility"] == "public")


def exports(crate: Any) -> Iterator[tuple[str, str]]:
    """Yields each public path and its item's ID. An item of another crate is not in the index."""
    return module_exports(crate, str(crate["root"]), ())


def module_exports(crate: Any, module_id: str, ancestors: tuple[str, ...]) -> Iterator[tuple[str, str]]:
    # Re-exports can form a cycle.
    if module_id in ancestors or not is_module(crate, module_id):
        return
    ancestors += (module_id,)
    globs = []
    names = set()
    for item in public_items(crate, crate["index"][module_id]["inner"]["module"]["items"]):
        target = item["inner"].get("use", item)
        if target.get("is_glob"):
            globs.append(target)
            continue
        names.add(target["name"])
        yield target["name"], str(target["id"])
        for path, item_id in module_exports(crate, str(target["id"]), ancestors):
            yield f"{target['name']}::{path}", item_id
    for glob in globs:
        source_id = str(glob["id"])
        if not is_module(crate, source_id):
            yield f"{{{glob['name']}::*}}", source_id
        for path, item_id in module_exports(crate, source_id, ancestors):
            # A named item shadows one from a glob.
            if path.partition("::")[0] not in names:
                yield path, item_id


def is_module(crate: Any, item_id: str) -> bool:
    return item_id in crate["index"] and "module" in crate["index"][item_id]["inner"]


def inline_reexports(crate: Any, candidates: Mapping[str, Path]) -> None:
    """Merges into `crate` the candidates that it re-exports from, directly or through another candidate."""
    remaining = dict(candidates)
    while names := exported_crates(crate) & remaining.keys():
        for name in sorted(names):
            merge(crate, json.loads(remaining.pop(name).read_bytes()))
        link_definitions(crate)


def exported_crates(crate: Any) -> set[str]:
    return {crate["paths"][item_id]["path"][0] for _, item_id in exports(crate) if item_id in crate["paths"]}


def merge(crate: Any, other: Any) -> None:
    """Adds the items of `other` as the crate's own, under unused IDs. Only a re-export makes one public."""
    root = other["index"][str(other["root"])]
    root["inner"]["module"]["is_crate"] = False
    # The attribute hides the crate's own name, not the paths under which it is re-exported.
    root["attrs"] = [attribute for attribute in root["attrs"] if attribute != DOC_HIDDEN]

    # The gap leaves room for IDs that items refer to but neither table lists.
    offset = 1_000_000 + max(map(int, [*crate["index"], *crate["paths"]]))
    crate_offset = max(map(int, crate["external_crates"]))
    other["index"] = map_ids(other["index"], lambda item_id: item_id + offset)
    for table in ("index", "paths"):
        for key, entry in other[table].items():
            if entry["crate_id"] != OWN_CRATE_ID:
                entry["crate_id"] += crate_offset
            crate[table][str(int(key) + offset)] = entry
    for key, entry in other["external_crates"].items():
        crate["external_crates"][str(int(key) + crate_offset)] = entry


def link_definitions(crate: Any) -> None:
    """Points each reference to an item of a merged crate at the item's definition."""
    definitions = {}
    references = {}
    for key, entry in crate["paths"].items():
        name = (entry["kind"], *entry["path"])
        if entry["crate_id"] == OWN_CRATE_ID:
            definitions[name] = int(key)
        else:
            references[int(key)] = name
    targets = {item_id: definitions[name] for item_id, name in references.items() if name in definitions}
    for item in crate["index"].values():
        item["inner"] = map_ids(item["inner"], lambda item_id: targets.get(item_id, item_id))


def map_ids(value: Any, convert: Callable[[int], int]) -> Any:
    if isinstance(value, dict):
        return {key: field if key in NON_ID_FIELDS else map_ids(field, convert) for key, field in value.items()}
    if isinstance(value, list):
        return [map_ids(element, convert) for element in value]
    # `isinstance` would accept a bool.
    return convert(value) if type(value) is int else value
