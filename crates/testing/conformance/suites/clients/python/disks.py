"""Disks whose power we can cut under a running node, and the code that the checks of disks share."""

import fcntl
import os
import shutil
import signal
import struct
import subprocess
import sys
import tempfile

# EXT4_IOC_SHUTDOWN and XFS_IOC_GOINGDOWN are the same; the 2 means "do not flush the log".
SHUTDOWN = 0x8004587D
NO_LOG_FLUSH = 2


class Unmountable(Exception):
    """This machine does not allow the mount."""


def judged(name, make_disk, question):
    """Runs `question(disk, folder)` on the disk that `make_disk(folder)` mounts; prints the result, returns the status.

    The result is `ok`, a tab and details, with status 0; or, if this machine cannot run the check, `left out`, a tab
    and the reason, with status 77. A check that ends the program has failed, and we keep the folder.
    """
    # If someone stops this program, the node and the mount must not remain.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("stopped by SIGTERM"))
    folder = tempfile.mkdtemp(prefix=f"milena-{name}-")
    try:
        disk = make_disk(folder)
    except Unmountable as error:
        print(f"left out\t{error}")
        shutil.rmtree(folder)
        return 77
    try:
        found = question(disk, folder)
    finally:
        disk.close()
    print(f"ok\t{found}")
    shutil.rmtree(folder)
    return 0


class LoopDisk:
    """A real file system in a file, on a loop device. An ioctl made for this purpose stops it without writing what it
    has in memory, including its journal; mounting it again replays the journal."""

    # While the ioctl runs, Linux (6.18, ext4 and XFS) reports success for some fdatasync calls whose data it drops.
    cut_is_sharp = False

    def __init__(self, kind, folder):
        if os.geteuid() != 0:
            raise Unmountable(f"only root mounts {kind}")
        self.kind, self.is_mounted = kind, False
        self.image = os.path.join(folder, "image")
        self.path = os.path.join(folder, "mount")
        os.mkdir(self.path)
        with open(self.image, "wb") as image:
            image.truncate(400 << 20)
        quiet = ["-q", "-F"] if kind == "ext4" else ["-q", "-f"]
        subprocess.run([f"mkfs.{kind}", *quiet, self.image], check=True)
        self._mount()

    def _mount(self):
        if subprocess.run(["mount", "-o", "loop", "-t", self.kind, self.image, self.path]).returncode != 0:
            raise Unmountable(f"{self.kind} cannot be mounted here")
        self.is_mounted = True

    def cut(self):
        directory = os.open(self.path, os.O_RDONLY)
        try:
            fcntl.ioctl(directory, SHUTDOWN, struct.pack("I", NO_LOG_FLUSH))
        finally:
            os.close(directory)

    def power(self):
        self.close()
        self._mount()

    def close(self):
        if self.is_mounted:
            subprocess.run(["umount", self.path], check=True)
            self.is_mounted = False


class FaultDisk:
    """The disk of crates/testing/fault-disk: synced data stays, and a seed decides what a power cut leaves of the rest."""

    cut_is_sharp = True

    def __init__(self, program, seed, folder):
        self.path = os.path.join(folder, "mount")
        os.mkdir(self.path)
        # In a session of its own, so that Ctrl-C does not stop the disk before the node.
        self.process = subprocess.Popen([program, self.path, "--seed", str(seed)], stdin=subprocess.PIPE,
                                        stdout=subprocess.PIPE, text=True, start_new_session=True)
        if not self.process.stdout.readline().startswith("ok"):
            raise Unmountable("FUSE file systems cannot be mounted here")

    def tell(self, command):
        """See `fault-disk --help` for the commands."""
        print(command, file=self.process.stdin, flush=True)
        answer = self.process.stdout.readline().strip()
        if answer != "ok":
            sys.exit(f"the disk answers to {command}: {answer or 'nothing, it has ended'}")

    def cut(self):
        self.tell("cut")

    def power(self):
        self.tell("power")

    def close(self):
        self.process.stdin.close()
        self.process.wait()
