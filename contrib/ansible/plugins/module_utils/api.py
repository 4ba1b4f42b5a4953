"""A client of Pollux's API. It needs Python's own library alone."""

import http.client
import json
import re
import socket
import ssl
import time
from urllib.parse import quote

CONNECT_SECONDS = 5
# The daemon is given longer than an operation may take, so that its own error reports what is missing.
BEYOND_SECONDS = 30
TOKEN_BYTES = 4096
POLL_SECONDS = 0.2


class Error(Exception):
    """Why something was not done. code is the API's."""

    def __init__(self, message, code="invalid"):
        super().__init__(message)
        self.code = code


def path(*segments):
    return "/api/v1/" + "/".join(quote(segment, safe="") for segment in segments)


def discreet(guest):
    """Takes the kernel's command line out of a guest: it may hold passwords, and what a task returns is logged."""
    for spec in guest["spec"], guest["assignment"]["spec"]:
        spec.pop("cmdline", None)
    return guest


def read_token(token, token_file):
    """Returns the token. No error repeats it, or what was given in its place."""
    if not token:
        if not token_file:
            raise Error("give token_file or token: `pollux user add ansible --role administrator --token-file FILE` makes one")
        try:
            with open(token_file, "rb") as f:
                raw = f.read(TOKEN_BYTES)
        except OSError as e:
            raise Error(f"read token_file: {e.strerror}") from None
        token = raw.decode("utf-16" if raw[:2] in (b"\xff\xfe", b"\xfe\xff") else "utf-8-sig", "replace")
    token = str(token).strip()
    if not re.fullmatch(r"pollux-[\w.~+/=-]+", token, re.ASCII):
        raise Error("this is no user's token: it is one line that begins with pollux-api1")
    return token


class Member(http.client.HTTPConnection):
    """Connects to an address, and wants the certificate of a member's name there."""

    def __init__(self, at, context, seconds):
        found = re.fullmatch(r"([a-z0-9-]+)@\[?([\w.:-]+?)\]?:(\d{1,5})", at.strip(), re.ASCII)
        if not found or int(found[3]) > 65535:
            raise Error(f"api {at!r}: give a member and its api_address, like a@10.77.1.1:7702")
        super().__init__(found[2], int(found[3]))
        self.name, self.context, self.seconds = found[1], context, seconds

    def connect(self):
        with socket.create_connection((self.host, self.port), CONNECT_SECONDS) as plain:
            self.sock = self.context.wrap_socket(plain, server_hostname=self.name)
        self.sock.settimeout(self.seconds)


class Client:
    """Asks the first of some members that can answer for the cluster."""

    def __init__(self, members, ca_file, token, timeout):
        self.token, self.timeout = token, timeout
        self.context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)  # which checks certificate and name, and trusts no CA yet
        try:
            self.context.load_verify_locations(ca_file)
        except OSError as e:
            raise Error(f"read ca_file {ca_file}: {e.strerror}; it is a copy of a member's pki/ca.crt") from None
        failures = []
        for self.member in members:
            try:
                # A member that is cut off would answer with what it knew before.
                self.ask("GET", "/readyz", seconds=CONNECT_SECONDS)
                return
            except Error as e:
                if e.code not in ("unavailable", "no_quorum"):
                    raise
                failures.append(f"{self.member}: {e}")
        raise Error("no member can be asked. " + "; ".join(failures), "unavailable")

    def ask(self, method, where, body=None, seconds=None):
        """Returns the answer. A request is sent again only where the daemon has reported that it did not process it."""
        deadline = time.monotonic() + self.timeout
        while True:
            response, text = self._send(method, where, body, seconds or self.timeout + BEYOND_SECONDS)
            if response.status != 429 or time.monotonic() >= deadline:
                break
            time.sleep(int(response.getheader("Retry-After", "1")))
        try:
            answer = json.loads(text)
        except ValueError:
            raise Error(f"{method} {where} is answered with status {response.status}, and not with JSON", "failed") from None
        if response.status != 200:
            raise Error(answer["message"], answer["code"])
        return answer

    def _send(self, method, where, body, seconds):
        connection = Member(self.member, self.context, seconds)
        try:
            connection.connect()
        except ssl.SSLCertVerificationError as e:
            raise Error(f"the server is not {connection.name} of the cluster of ca_file ({e.verify_message})", "unavailable") from None
        except OSError as e:
            raise Error(f"the daemon is not responding ({e}): is api_address set there?", "unavailable") from None
        try:
            headers = {"Authorization": "Bearer " + self.token, "Content-Type": "application/json"}
            connection.request(method, where, None if body is None else json.dumps(body), headers)
            response = connection.getresponse()
            return response, response.read()
        except (OSError, http.client.HTTPException) as e:
            if method == "GET":
                raise Error(f"the response was interrupted ({e})", "unavailable") from None
            raise Error(f"the response was interrupted ({e}): it is unknown whether it was done. Run the task again", "outcome_unknown") from None
        finally:
            connection.close()

    def get(self, *segments):
        return self.ask("GET", path(*segments))

    def guest(self, name):
        """Returns a guest, or None."""
        try:
            return self.get("guests", name)
        except Error as e:
            if e.code == "no_such_guest":
                return None
            raise

    def wait(self, what, poll):
        """Returns the first thing that poll returns."""
        deadline = time.monotonic() + self.timeout
        pause = POLL_SECONDS
        while not (found := poll()):
            if time.monotonic() >= deadline:
                raise Error(f"{what} was requested, and not done within {self.timeout} s: it continues", "timeout")
            time.sleep(pause)
            pause = min(2 * pause, 2)
        return found

    def ended(self, what, begun):
        """Waits for a job that copies disks, and returns it."""
        return self.wait(what, lambda: next((j for j in self.get("disk-jobs") if j["id"] == begun["id"] and j["done"]), None))

    def finish(self, what, begun):
        """Waits for such a job to succeed."""
        job = self.ended(what, begun)
        if job.get("error"):
            raise Error(f"{what} has failed: {job['error']}", "failed")
