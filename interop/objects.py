"""The object stores of `tier.py`: a directory, a directory in a small file system with compression, and two servers for S3."""

import json
import os
import pathlib
import shutil
import subprocess
import sys
import time
import urllib.request
from xml.etree import ElementTree

from testbench.free_ports import free_base_port

SCRIPTS = pathlib.Path(__file__).resolve().parent.parent / "scripts"
sys.path.append(str(SCRIPTS / "check"))
import backup  # pylint: disable=wrong-import-position

GIB = 1 << 30
READ_BYTES = 4 << 20
# The bodies of `python/bodies.py` need a twenty-fifth. The rest is for metadata, which is never compressed.
COMPRESSED_SHARE = 16
COMPRESSED_BYTES_MIN = GIB // 4
UNMOUNT_SECONDS = 60
START_SECONDS = 60
# Commands for administrators may be missing in the PATH.
PATH = f"{os.environ.get('PATH', '')}:/usr/sbin:/sbin"


class StoreError(Exception):
    """There is no place for the objects. The text says what is needed."""


class Directory:
    """The objects are files in a directory."""

    def __init__(self, path):
        path.mkdir()
        self.path, self.url, self.environment = path, f"file://{path}", {}

    def files(self):
        # An upload that ends meanwhile renames its file.
        return [path for path in self.path.rglob("*") if path.is_file() and path.suffix == ""]

    def forget(self):
        """Makes the system forget the files, so that the next read comes from the disk."""
        for path in self.files():
            forget(path)

    def read(self):
        """Reads all objects. Returns their bytes, and the seconds."""
        began, total = time.monotonic(), 0
        for path in self.files():
            with open(path, "rb", buffering=0) as file:
                while part := file.read(READ_BYTES):
                    total += len(part)
        return total, time.monotonic() - began

    def stop(self):
        """Nothing runs."""


class CompressedDirectory(Directory):
    """The objects are files in a btrfs with compression. It is in a sparse file, which grows by the compressed bytes."""

    def __init__(self, work, object_bytes):
        self.image, self.mounted = work / "objects.btrfs", work / "mounted"
        require_btrfs()
        self.mounted.mkdir()
        with open(self.image, "wb") as file:
            # btrfs refuses writes if they would not fit without compression.
            file.truncate(2 * object_bytes + GIB)
        command("mkfs.btrfs", "--quiet", "--metadata", "single", self.image)
        try:
            command("mount", "-o", "loop,compress=zstd:1,noatime", self.image, self.mounted)
            # A node must not write to the directory below while nothing is mounted.
            super().__init__(self.mounted / "objects")
        except BaseException:
            self.stop()
            raise

    def forget(self):
        os.sync()
        super().forget()
        forget(self.image)

    def stop(self):
        """Unmounts and deletes the file system. A node that was killed a moment ago may still use it."""
        deadline = time.monotonic() + UNMOUNT_SECONDS
        while os.path.ismount(self.mounted):
            try:
                command("umount", self.mounted)
            except StoreError as error:
                if time.monotonic() > deadline:
                    # An exception would hide the result of the run.
                    print(f"{error}; unmount it, and delete {self.image.parent}", file=sys.stderr)
                    return
                time.sleep(0.5)
        self.image.unlink(missing_ok=True)


class Bucket:
    """The objects are in moto's S3 server."""

    def __init__(self, tools, object_bytes):
        available = available_memory()
        if available < object_bytes:
            raise StoreError(f"moto has all objects in memory: expected {object_bytes / GIB:.1f} GiB, found "
                             f"{available / GIB:.1f}. Write less with --gib, or leave out --s3")
        self.server = backup.S3Server(tools)
        self.url, self.environment = f"s3://{backup.BUCKET}/tier", self.server.environment

    def forget(self):
        """The server has the objects in memory."""

    def read(self):
        """Reads all objects. Returns their bytes, and the seconds."""
        now = "__import__('time').monotonic()"
        pages = f"s3.get_paginator('list_objects_v2').paginate(Bucket='{backup.BUCKET}')"
        one = f"len(s3.get_object(Bucket='{backup.BUCKET}', Key=it['Key'])['Body'].read())"
        total = f"sum({one} for page in {pages} for it in page.get('Contents', []))"
        began, total, ended = self.server.ask(f"[{now}, {total}, {now}]")
        return total, ended - began

    def stop(self):
        self.server.stop()


class Seaweed:
    """The objects are in the S3 server of SeaweedFS. Unlike moto, it reads only the requested range of an object. `rate`
    limits the answers of each connection, in bytes per second."""

    def __init__(self, program, path, rate=None):
        path.mkdir()
        self.path, base = path, free_base_port(4)
        command_line = [program, "server", f"-dir={path}", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false",
                        "-volume.max=0", "-master.volumeSizeLimitMB=1024", "-s3", "-s3.port.iceberg=0"]
        for number, part in enumerate(("s3", "master", "volume", "filer")):
            command_line += [f"-{part}.port={base + 10 * number}", f"-{part}.port.grpc={base + 10 * number + 1}"]
        # The nodes sign their requests, this program does not.
        users = [{"name": "nodes", "credentials": [{"accessKey": "check", "secretKey": "check"}], "actions": ["Admin"]},
                 {"name": "anonymous", "actions": ["Admin"]}]
        (path / "users.json").write_text(json.dumps({"identities": users}), encoding="utf-8")
        with open(path / "log", "wb") as log:
            self.process = subprocess.Popen([*command_line, f"-s3.config={path}/users.json"], cwd=path, stdout=log, stderr=log)
        port = base
        if rate:
            line = backup.SlowLine(base, None, rate)
            line.start()
            port = line.port
        endpoint = f"http://127.0.0.1:{port}"
        self.bucket, self.url = f"{endpoint}/{backup.BUCKET}", f"s3://{backup.BUCKET}/tier"
        self.environment = {"AWS_ENDPOINT_URL": endpoint, "AWS_REGION": "us-east-1", "AWS_ACCESS_KEY_ID": "check",
                            "AWS_SECRET_ACCESS_KEY": "check"}
        create = urllib.request.Request(f"http://127.0.0.1:{base}/{backup.BUCKET}", method="PUT")
        deadline = time.monotonic() + START_SECONDS
        while True:
            try:
                urllib.request.urlopen(create, timeout=START_SECONDS).close()
                return
            except OSError as error:
                if self.process.poll() is not None or time.monotonic() > deadline:
                    self.stop()
                    raise StoreError(f"SeaweedFS creates no bucket: {error}. With --keep its log is {path}/log") from error
                time.sleep(0.2)

    def forget(self):
        """Makes the system forget the server's files, so that the next read comes from the disk."""
        os.sync()
        for path in self.path.glob("*.dat"):
            forget(path)

    def read(self):
        """Reads the objects of the first page of the bucket's list, one after the other. Returns their bytes, and the seconds."""
        with urllib.request.urlopen(f"{self.bucket}?list-type=2") as answer:
            keys = [key.text for key in ElementTree.parse(answer).iterfind(".//{*}Key")]
        began, total = time.monotonic(), 0
        for key in keys:
            with urllib.request.urlopen(f"{self.bucket}/{key}") as answer:
                while part := answer.read(READ_BYTES):
                    total += len(part)
        return total, time.monotonic() - began

    def stop(self):
        self.process.kill()
        self.process.wait()


def available_memory():
    lines = pathlib.Path("/proc/meminfo").read_text(encoding="utf-8").splitlines()
    return next(int(line.split()[1]) << 10 for line in lines if line.startswith("MemAvailable:"))


def forget(path):
    with open(path, "rb") as file:
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def command(*arguments):
    arguments = list(map(str, arguments))
    done = subprocess.run(arguments, capture_output=True, text=True, env={**os.environ, "PATH": PATH}, check=False)
    if done.returncode != 0:
        raise StoreError(f"`{' '.join(arguments)}` failed: {done.stderr.strip()}")


def require_btrfs():
    """Checks what a file system with compression needs, and installs its tools."""
    if os.geteuid() != 0:
        raise StoreError("objects in a file system with compression need root, to mount it: run this with sudo")
    if not os.path.exists("/dev/loop-control"):
        raise StoreError("objects in a file system with compression need loop devices, but /dev/loop-control does not exist")
    if shutil.which("mkfs.btrfs", path=PATH) is None:
        install = [SCRIPTS / "install/apt.sh", "for objects that are compressed", "btrfs-progs"]
        # Standard output may be JSON.
        installed = subprocess.run(install, stdout=sys.stderr.fileno(), check=False)
        if installed.returncode != 0:
            raise StoreError("objects in a file system with compression need mkfs.btrfs: install the package btrfs-progs")


def must_compress(free, node_bytes, object_bytes, is_wished=False):
    """Whether the objects need compression to fit on the disk. Raises an error with numbers if they do not fit even so."""
    if not is_wished and free >= node_bytes + object_bytes:
        return False
    compressed = min(max(object_bytes // COMPRESSED_SHARE, COMPRESSED_BYTES_MIN), object_bytes)
    if free < node_bytes + compressed:
        raise StoreError(
            f"expected {(node_bytes + compressed) / GIB:.1f} GiB of free disk space ({node_bytes / GIB:.1f} for the disk quotas "
            f"of the nodes, {compressed / GIB:.1f} for compressed objects), found {free / GIB:.1f}. Free some, name another disk "
            "with --work, or write less with --gib"
        )
    return True
