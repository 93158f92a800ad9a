"""Makes Python start Ansible's modules with less CPU time. Test hosts import it at every start.

Ansible sends each task as a zip file of sources, and Python keeps no bytecode for zip files.
"""

import gc
import marshal
import os
import zipimport

CACHE = "/var/cache/zip-bytecode"
compile_source = zipimport._compile_source


def compile_once(name, source):
    from importlib.util import source_hash

    path = f"{CACHE}/{source_hash(source).hex()}"
    try:
        with open(path, "rb") as file:
            return marshal.loads(file.read())
    except FileNotFoundError:
        code = compile_source(name, source)
    os.makedirs(CACHE, exist_ok=True)
    with open(f"{path}.{os.getpid()}", "wb") as file:
        file.write(marshal.dumps(code))
    os.rename(file.name, path)
    return code


if os.geteuid() == 0:
    zipimport._compile_source = compile_once
gc.set_threshold(50000)
