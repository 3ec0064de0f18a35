"""An import-linter contract: the command line's packages import from a bus module only what that module offers."""

import ast
from fnmatch import fnmatchcase
from pathlib import Path

from importlinter import Contract, ContractCheck, fields, output

MODULES = Path(__file__).parents[2] / "modules"


def offered_parts():
    """Return the entries of `OFFERED_PARTS` in each bus module's `__init__.py`, by the module's import path."""
    offers = {}
    for file in MODULES.glob("*/__init__.py"):
        if file.parent.name in ("clients", "rules"):
            continue
        assignments = (node for node in ast.parse(file.read_bytes()).body if isinstance(node, ast.Assign))
        values = [node.value for node in assignments if ast.unparse(node.targets[0]) == "OFFERED_PARTS"]
        offers[f"modules.{file.parent.name}"] = ast.literal_eval(values[0]) if values else ()
    return offers


class OfferedParts(Contract):
    """A module always offers its `__init__.py` and its `config.py`. An offer that nobody uses is an error too."""

    importers = fields.ListField(subfield=fields.StringField())

    def check(self, graph, verbose):
        importers = {name for package in self.importers for name in (package, *graph.find_descendants(package))}
        problems = []
        for module, offers in offered_parts().items():
            used = set()
            for imported in sorted(graph.find_descendants(module) - {f"{module}.config"}):
                users = importers & graph.find_modules_that_directly_import(imported)
                part = imported.removeprefix(f"{module}.")
                matching = {offer for offer in offers if fnmatchcase(part, offer)}
                if users:
                    used |= matching
                if not matching:
                    problems += [f"{user} imports {imported}, which {module} does not offer" for user in sorted(users)]
            problems += [f"{module} offers {offer}, which nobody imports" for offer in offers if offer not in used]
        return ContractCheck(kept=not problems, metadata={"problems": problems})

    def render_broken_contract(self, check):
        for problem in check.metadata["problems"]:
            output.print_error(problem)
