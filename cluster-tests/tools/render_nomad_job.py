#!/usr/bin/env python3
"""Renders the templates of a Nomad job as Nomad would, for one allocation.

    render_nomad_job.py JOB.nomad.hcl ALLOC_INDEX SECRETS_DIR KEY=FILE...

KEY=FILE are the items of the job's Nomad variable. The files go to SECRETS_DIR with their permissions; the arguments
of the task are printed, one a line. Only what our jobs use of Go's templates is known; anything else is an error.
"""

import json
import os
import re
import sys

import hcl2

ACTION = re.compile(r"\{\{(.*?)\}\}", re.S)
WITH_ITEMS = ('with nomadVar "nomad/jobs/holdfast"', 'with secret "secret/data/holdfast"', "with .Data.data")


def text(value):
    """A string as Nomad reads it; the parser leaves quotes, escapes and markers in."""
    heredoc = re.fullmatch(r'"?<<(\w+)\n(.*)\n\1"?', value, re.S)
    if heredoc:
        return heredoc.group(2) + "\n"
    if len(value) >= 2 and value[0] == value[-1] == '"':
        return value[1:-1].replace('\\"', '"').replace("\\\\", "\\")
    return value


def evaluate(action: str, items: dict[str, str], environment: dict[str, str]) -> str:
    """The value of an expression. `items` are those of the Nomad variable or Vault secret that is in scope."""
    if action.endswith(" | toJSON"):
        return json.dumps(evaluate(action.removesuffix(" | toJSON"), items, environment))
    if found := re.fullmatch(r'"([^"]*)"', action):
        return found[1]
    if found := re.fullmatch(r'env "(\w+)"', action) or re.fullmatch(r"(\$\w+)", action):
        return environment[found[1]]
    if found := re.fullmatch(r"\.(\w+)", action):
        return items[found[1]]
    if found := re.fullmatch(r'index \. "(\w+)"', action):
        return items.get(found[1], "")
    if found := re.fullmatch(r'index \. \(printf "(\w+)%s(\w+)" \(env "(\w+)"\)\)', action):
        return items[found[1] + environment[found[3]] + found[2]]
    raise ValueError(f"an unknown action of a template: {action!r}")


def render(template: str, items: dict[str, str], environment: dict[str, str]) -> str:
    """Fills in a template. `items` are in scope only between `with` and `end`."""
    template = re.sub(r" -\}\}\s*", "}}", re.sub(r"\s*\{\{- ", "{{", template))
    rendered, *parts = ACTION.split(template)
    # For each open block: whether it is shown, and the items in scope.
    blocks: list[tuple[bool, dict[str, str]]] = [(True, {})]
    for action, following in zip(map(str.strip, parts[::2]), parts[1::2]):
        is_shown, scope = blocks[-1]
        if action in WITH_ITEMS:
            blocks.append((is_shown, items))
        elif action.startswith("if "):
            blocks.append((is_shown and bool(evaluate(action.removeprefix("if "), scope, environment)), scope))
        elif action == "end":
            blocks.pop()
        elif found := re.fullmatch(r"(\$\w+) := (.*)", action):
            environment = {**environment, found[1]: evaluate(found[2], scope, environment)}
        elif is_shown:
            rendered += evaluate(action, scope, environment)
        if blocks[-1][0]:
            rendered += following
    if len(blocks) > 1:
        raise ValueError("a block without its `end`")
    return rendered


def load_task(job_file: str, variables: dict[str, str]) -> dict:
    """The job's task. The `data` of its templates is plain text, with these HCL variables or their defaults."""
    with open(job_file, encoding="utf-8") as content:
        job = hcl2.load(content)
    declared = {text(name): body for block in job.get("variable", []) for name, body in block.items()}
    if unknown := variables.keys() - declared.keys():
        raise ValueError(f"the job has no variables {unknown}")
    values = {name: text(body["default"]) for name, body in declared.items() if "default" in body} | variables
    task = only(only(only(job["job"])["group"])["task"])
    for template in task["template"]:
        template["data"] = re.sub(r"\$\{var\.(\w+)\}", lambda found: values[found[1]], text(template["data"]))
    return task


def only(blocks):
    """The content of the only block of a kind, whatever its label."""
    (block,) = blocks
    (content,) = block.values()
    return content


def main():
    job_file, index, secrets, *items = sys.argv[1:]
    variable = {}
    for item in items:
        key, path = item.split("=", 1)
        with open(path, encoding="utf-8") as content:
            variable[key] = content.read()
    task = load_task(job_file, {})
    environment = {"NOMAD_ALLOC_INDEX": index, "NOMAD_SECRETS_DIR": secrets}
    for template in task["template"]:
        folder, name = text(template["destination"]).split("/")
        assert folder == "secrets", f"{name} would lie beside the secrets"
        path = os.path.join(secrets, name)
        with open(path, "w", encoding="utf-8") as out:
            os.chmod(path, int(text(template["perms"]), 8))
            out.write(render(template["data"], variable, environment))
    for argument in only_block(task["config"])["args"]:
        print(text(argument).replace("${NOMAD_SECRETS_DIR}", secrets))


def only_block(blocks):
    """The only block of a kind that has no label."""
    (block,) = blocks
    return block


if __name__ == "__main__":
    main()
