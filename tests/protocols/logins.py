"""Counters behind a login, with the pages and redirects of a web framework: ADDRESS STYLE BUG."""

import json
import secrets
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs, quote, urlsplit

ADDRESS, STYLE, BUG = sys.argv[1:]
ORIGIN = f"http://{ADDRESS}"
LOGIN = {"django": "/accounts/login/", "devise": "/users/sign_in"}.get(STYLE, "/login")
USER, PASSWORD = (
    ("user[email]", "user[password]") if STYLE == "devise" else ("username", "password")
)
CSRF = {
    "django": "csrfmiddlewaretoken",
    "devise": "authenticity_token",
    "spring": "_csrf",
}.get(STYLE, "csrf_token")
ACTION = "" if STYLE in ("django", "flask-login") else f' action="{LOGIN}"'
FORM = f"""<!DOCTYPE html><form method="post"{ACTION}><input type="hidden" name="{CSRF}" value="token-of-the-form">
<input type="text" name="{USER}"><input type="password" name="{PASSWORD}"></form>"""
SAVED = '<p>Saved</p><form action="/account/delete"><input type="password" name="password"></form>'
# How many more requests each session serves.
SESSIONS: dict[str, int] = {}
TOTALS: dict[str, int] = {}
LOCK = threading.Lock()

Reply = tuple[int, str, dict[str, str]]


def redirect(status: int, location: str) -> Reply:
    return status, "", {"Location": location}


def refusal(method: str, path: str, has_just_expired: bool) -> Reply:
    if STYLE == "in-place":
        return 200, FORM, {}
    if STYLE == "other-page":
        return redirect(302, f"/welcome/?next={path}")
    if STYLE == "single-sign-on":
        return redirect(302, f"{ORIGIN}/oauth2/authorization/keycloak")
    if STYLE == "devise":
        return redirect(
            302, ORIGIN + (path if has_just_expired and method == "GET" else LOGIN)
        )
    if STYLE == "spring":
        # The CSRF token of a form has ended with its session.
        return (
            (403, '{"error": "Forbidden"}', {})
            if method == "POST"
            else redirect(302, ORIGIN + LOGIN)
        )
    return redirect(
        302, f"{LOGIN}?next={quote(path, safe='/' if STYLE == 'django' else '')}"
    )


def success(path: str) -> Reply:
    return {
        "django": redirect(302, f"/counters/?updated={path.split('/')[-1]}&error="),
        "devise": redirect(303, ORIGIN + path),
        "spring": redirect(302, f"{ORIGIN}/counters/?from={path}"),
        "in-place": (200, SAVED, {}),
    }.get(STYLE, redirect(302, path))


def reply(method: str, path: str, session: str, form: dict[str, list[str]]) -> Reply:
    if path == "/welcome/":
        return 200, FORM, {}
    if path == LOGIN:
        if form.get(PASSWORD) != ["open sesame"] or form.get(CSRF) != [
            "token-of-the-form"
        ]:
            return 200, FORM, {}
        session = secrets.token_hex(16)
        SESSIONS[session] = 12
        home = {
            "django": "/accounts/profile/",
            "devise": f"{ORIGIN}/",
            "spring": f"{ORIGIN}/?continue",
        }
        headers = {
            "Location": home.get(STYLE, "/"),
            "Set-Cookie": f"session={session}; Path=/; HttpOnly",
        }
        return 303 if STYLE == "devise" else 302, "", headers
    left = SESSIONS[session] = SESSIONS.get(session, -1) - 1
    if left < 0:
        return refusal(method, path, left == -1)
    if method == "GET":
        return (
            (404, "", {})
            if path == "/accounts/profile/"
            else (200, json.dumps({"total": TOTALS.get(path, 0)}), {})
        )
    if BUG != "lost" or left != 3:
        TOTALS[path] = TOTALS.get(path, 0) + int(form["amount"][0])
    # This session ends while its last request is carried out.
    return (
        refusal(method, path, True)
        if STYLE == "after-effect" and left == 0
        else success(path)
    )


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_GET(self) -> None:
        form = parse_qs(
            self.rfile.read(int(self.headers["Content-Length"] or 0)).decode()
        )
        session = (self.headers["Cookie"] or "").removeprefix("session=")
        with LOCK:
            status, body, headers = reply(
                self.command, urlsplit(self.path).path, session, form
            )
        self.send_response(status)
        for name, value in {"Content-Length": str(len(body)), **headers}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body.encode())

    def do_POST(self) -> None:
        self.do_GET()


host, port = ADDRESS.split(":")
ThreadingHTTPServer((host, int(port)), Handler).serve_forever()
