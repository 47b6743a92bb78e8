"""manuals.py PROGRAM SHARE: writes the man page and the bash completion of PROGRAM below the folder SHARE.

Both are made from the program's --help, and so from its own table of options.
"""
import gzip
import re
import subprocess
import sys
from pathlib import Path

SUMMARIES = {
    "ringmaster": "a Redis Cluster node for each CPU core",
    "ringmaster-ctl": "show, change, back up and restore a Ringmaster cluster, and check its files",
    "ringmaster-bench": "load generator for servers that speak the Redis protocol",
    "ringmaster-tune": "check and tune a host for Ringmaster, and estimate its memory needs",
}
# The first line of an entry: an option, an argument or a command, and maybe the start of its text.
ENTRY = re.compile(r"(?:  | {6}(?=--))(\S.*?)(?: {2,}(.*))?$")


def output(*words):
    return subprocess.run(words, check=True, capture_output=True, encoding="utf-8").stdout


def helps(program):
    """The help of the program, under "", and that of each of its commands."""
    text = output(program, "--help")
    commands = re.findall(r"^  (\S+)", text.partition("\nCommands:\n")[2].partition("\n\n")[0], re.M)
    return {"": text} | {name: output(program, name, "--help") for name in commands if name != "help"}


def roff(text):
    return "\\&" + text.strip().replace("\\", "\\e").replace("-", "\\-").replace("'", "\\(aq")


def man_page(name, version, texts):
    lines = [f'.TH {name.upper()} 1 "" "{version}"', ".ad l", ".nh", ".SH NAME", f"{name} \\- {SUMMARIES[name]}"]
    for command, text in texts.items():
        lines.append(f".SH {command.upper() or 'DESCRIPTION'}")
        after_gap = False
        for line in text.splitlines():
            if entry := ENTRY.match(line):
                term = roff(entry[1]).replace("|", "|\\:")
                lines += [".TP", f"\\fB{term}\\fR"] + ([roff(entry[2])] if entry[2] else [])
            elif re.fullmatch(r"\S.*:", line):
                lines.append(f".SS {line[:-1]}")
            elif line.strip():
                lines += [".IP" if line[0] == " " else ".PP"] * after_gap + [roff(line)]
            after_gap = not line.strip()
    others = ", ".join(f"{other}(1)" for other in SUMMARIES if other != name)
    return "\n".join(lines + [".SH SEE ALSO", roff(f"{others}, and the documentation in share/doc/ringmaster."), ""])


def completion(name, texts):
    """Completes commands, options, and values that are one of some words; else bash offers files."""
    cases = []
    for command, text in reversed(texts.items()):
        terms = "\n".join(entry[1] for entry in map(ENTRY.match, text.splitlines()) if entry)
        for option, words in re.findall(r"^(--[\w-]+) ([\w-]+(?:\|[\w-]+)+)", terms, re.M):
            cases.append((f"{command or '*'}:{option}:*", words.split("|")))
        cases.append((f"{command or '*'}:*:-*", re.findall(r"--[\w-]+", terms)))
    commands = list(filter(None, texts))
    cases.append((":[!-]*:*", commands))
    function = "_" + name.replace("-", "_")
    return "\n".join([
        f"{function}() {{",
        "  local words= command= word",
        # Options may come before the command, as in `ringmaster-ctl -p 7000 status`.
        '  for word in "${COMP_WORDS[@]:1:COMP_CWORD-1}"; do',
        f"""    [[ ' {' '.join(commands)} ' != *" $word "* ]] || command=${{command:-$word}}""",
        "  done",
        "  case $command:$3:$2 in",
        *(f"    {pattern}) words='{' '.join(words)}' ;;" for pattern, words in cases),
        "  esac",
        '  mapfile -t COMPREPLY < <(compgen -W "$words" -- "$2")',
        "}",
        f"complete -o default -F {function} {name}\n",
    ])


def main(program, share):
    name, texts = Path(program).name, helps(program)
    page = man_page(name, output(program, "--version").strip(), texts)
    for path, content in [
        (Path(share, f"man/man1/{name}.1.gz"), gzip.compress(page.encode(), mtime=0)),
        (Path(share, f"bash-completion/completions/{name}"), completion(name, texts).encode()),
    ]:
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(content)


main(*sys.argv[1:])
