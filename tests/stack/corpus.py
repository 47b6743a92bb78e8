#!/usr/bin/env python3
"""Makes the documents for measure.py: 20,000 chunks of 400 words, and 500 more for queries, each with an embedding.

The text comes from three packages of Debian 12, which are unpacked but not installed: the documentation of Linux (by the
kernel's developers, GPL), the GNU Collaborative International Dictionary of English (GPL), and WordNet (Princeton
University). The embeddings are those of all-MiniLM-L6-v2 (Sentence Transformers, Apache 2.0) for the first 32 tokens of each
chunk. The program needs apt-get, and numpy, onnxruntime, tokenizers 0.22 and huggingface_hub from PyPI.
"""
import gzip
import os
import random
import re
import subprocess
import tempfile
from pathlib import Path

import numpy

FOLDER = Path(os.environ.get("XDG_CACHE_HOME", Path.home() / ".cache")) / "ringmaster" / "corpus"
DOCUMENTS, QUERIES, WORDS, TOKENS = 20_000, 500, 400, 32
MODEL = "Xenova/all-MiniLM-L6-v2"
END = 102  # The token [SEP] of the model.


def texts(root):
    subprocess.run(["apt-get", "-qq", "download", "linux-doc-6.1", "dict-gcide", "dict-wn"], cwd=root, check=True)
    for package in root.glob("*.deb"):
        subprocess.run(["dpkg", "-x", package, root], check=True)
    manuals = [path for path in sorted(root.rglob("*.rst.gz")) if "translations" not in path.parts]
    for path in manuals + sorted(root.rglob("*.dict.dz")):
        text = gzip.decompress(path.read_bytes()).decode(errors="replace")
        # The dictionaries have pronunciations between backslashes, and sources in brackets.
        yield re.sub(r"\\[^\\\n]*\\|\[[^\]]*\]", "", text) if path.suffix == ".dz" else text


def chunks():
    with tempfile.TemporaryDirectory() as root:
        words = [word for text in texts(Path(root)) for word in re.findall(r"[A-Za-z][A-Za-z0-9]*[.,;]?", text)]
    assert len(words) >= (DOCUMENTS + QUERIES) * WORDS, "the packages have too little text"
    found = [" ".join(words[at * WORDS:(at + 1) * WORDS]) for at in range(DOCUMENTS + QUERIES)]
    random.Random(1).shuffle(found)
    return found


def embed(chunks):
    import onnxruntime
    from huggingface_hub import hf_hub_download
    from tokenizers import Tokenizer

    tokenizer = Tokenizer.from_file(hf_hub_download(MODEL, "tokenizer.json"))
    options = onnxruntime.SessionOptions()
    options.add_session_config_entry("session.intra_op.allow_spinning", "0")
    model = onnxruntime.InferenceSession(hf_hub_download(MODEL, "onnx/model.onnx"), options)
    for at in range(0, len(chunks), 20):
        starts = [list(tokenizer.encode(" ".join(chunk.split()[:TOKENS])).ids) for chunk in chunks[at:at + 20]]
        ids = numpy.array([start[:TOKENS - 1] + [END] for start in starts])
        inputs = {"input_ids": ids, "attention_mask": numpy.ones_like(ids), "token_type_ids": numpy.zeros_like(ids)}
        means = model.run(None, inputs)[0].mean(axis=1)
        yield means / numpy.linalg.norm(means, axis=1, keepdims=True)


def load():
    """The chunks and their embeddings. The first call makes them, which takes minutes."""
    if not (FOLDER / "vectors.npy").exists():
        FOLDER.mkdir(parents=True, exist_ok=True)
        made = chunks()
        (FOLDER / "chunks.txt").write_text("\n".join(made))
        numpy.save(FOLDER / "vectors.npy", numpy.concatenate(list(embed(made))))
    return (FOLDER / "chunks.txt").read_text().split("\n"), numpy.load(FOLDER / "vectors.npy")


def enlarged(count):
    """The corpus with at least `count` documents. A further one has the halves of two chunks, and a mix of their embeddings."""
    texts, vectors = load()
    pairs = numpy.random.default_rng(1).integers(DOCUMENTS, size=(max(count - DOCUMENTS, 0), 2))
    joined = [" ".join(texts[one].split()[:200] + texts[other].split()[200:]) for one, other in pairs]
    mixed = 2 * vectors[pairs[:, 0]] + vectors[pairs[:, 1]]
    mixed /= numpy.linalg.norm(mixed, axis=1, keepdims=True)
    return texts[:DOCUMENTS] + joined + texts[DOCUMENTS:], numpy.concatenate([vectors[:DOCUMENTS], mixed, vectors[DOCUMENTS:]])


if __name__ == "__main__":
    print(f"{len(load()[0])} chunks in {FOLDER}")
