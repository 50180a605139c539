"""Counters behind Django's standard session login and CSRF protection.

With BUG=lost-update a counter is read, changed in Python and saved, without a lock.
"""

# Django has no type annotations, and mypy takes this directory for it.
# mypy: disable-error-code="import-not-found,import-untyped,attr-defined"

import os
import sys

import django
from django.conf import settings

settings.configure(
    SECRET_KEY="for this example only",
    ALLOWED_HOSTS=["localhost", "127.0.0.1"],
    ROOT_URLCONF=__name__,
    LOGIN_URL="/login/",
    LOGIN_REDIRECT_URL="/",
    INSTALLED_APPS=["django.contrib.auth", "django.contrib.contenttypes", "django.contrib.sessions"],
    MIDDLEWARE=[
        "django.contrib.sessions.middleware.SessionMiddleware",
        "django.middleware.csrf.CsrfViewMiddleware",
        "django.contrib.auth.middleware.AuthenticationMiddleware",
    ],
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": os.environ["DB"]}},
    TEMPLATES=[{"BACKEND": "django.template.backends.django.DjangoTemplates", "DIRS": [os.path.dirname(__file__)]}],
    SESSION_COOKIE_AGE=int(os.environ.get("SESSION_SECONDS", "3600")),
)
django.setup()  # Models can be imported only after this.

from django.contrib.auth.decorators import login_required
from django.contrib.auth.models import User
from django.contrib.auth.views import LoginView
from django.core.management import call_command, execute_from_command_line
from django.db import connection, models
from django.http import HttpRequest, JsonResponse
from django.urls import path


class Counter(models.Model):  # type: ignore[misc]
    id = models.BigIntegerField(primary_key=True)
    total = models.BigIntegerField(default=0)

    class Meta:
        app_label = "counters"


def counter(request: HttpRequest, key: int) -> JsonResponse:
    if request.method == "GET":
        return JsonResponse({"total": Counter.objects.filter(id=key).values_list("total", flat=True).first() or 0})
    found, _ = Counter.objects.get_or_create(id=key)
    total = found.total if os.environ.get("BUG") == "lost-update" else models.F("total")
    found.total = total + int(request.POST["amount"])
    found.save()
    return JsonResponse({})


urlpatterns = [
    path("login/", LoginView.as_view(template_name="login.html")),
    path("counters/<int:key>/", login_required(counter)),
]

if __name__ == "__main__" and sys.argv[1] == "setup":
    call_command("migrate", verbosity=0)
    with connection.schema_editor() as editor:
        editor.create_model(Counter)
    for number in range(4):
        User.objects.create_user(f"user{number}", password=os.environ["PASSWORD"])
elif __name__ == "__main__":
    execute_from_command_line()
