# Your settings, and what differs under Isonomia. services.hcl names this module, and sets the variables. Edit both as you like.
import os as _os
from urllib import parse as _parse

from PROJECT_SETTINGS import *

DEBUG = False
ALLOWED_HOSTS = _os.environ.get("ALLOWED_HOSTS", "").split(",")

if "SECRET_KEY" in _os.environ:
    SECRET_KEY = _os.environ["SECRET_KEY"]

if _os.environ.get("DATABASE_URL", "").startswith("postgres"):
    _url = _parse.urlsplit(_os.environ["DATABASE_URL"])
    DATABASES = globals().get("DATABASES", {})
    _own = DATABASES.get("default", {})
    if "postg" not in _own.get("ENGINE", ""):
        _own = {**_own, "ENGINE": "django.db.backends.postgresql", "OPTIONS": {}}
    DATABASES["default"] = {
        **_own,
        "NAME": _parse.unquote(_url.path[1:]),
        "USER": _parse.unquote(_url.username or ""),
        "PASSWORD": _parse.unquote(_url.password or ""),
        "HOST": _url.hostname or "",
        "PORT": _url.port or "",
        "OPTIONS": {**_own.get("OPTIONS", {}), **dict(_parse.parse_qsl(_url.query))},
    }

# Without DEBUG, Django serves no static files. WhiteNoise does.
_whitenoise = "whitenoise.middleware.WhiteNoiseMiddleware"
if globals().get("STATIC_URL"):
    WHITENOISE_USE_FINDERS = True
    MIDDLEWARE = list(globals().get("MIDDLEWARE", []))
    if _whitenoise not in MIDDLEWARE:
        MIDDLEWARE.insert(1, _whitenoise)

# Nor does it print errors. These go to isonomia logs.
if "LOGGING" not in globals():
    LOGGING = {
        "version": 1,
        "disable_existing_loggers": False,
        "handlers": {"stderr": {"class": "logging.StreamHandler"}},
        "root": {"handlers": ["stderr"], "level": "WARNING"},
    }
