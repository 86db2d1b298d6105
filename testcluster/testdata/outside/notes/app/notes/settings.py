import os

from psycopg2.extensions import parse_dsn

# The test edits these two to make a release.
RELEASE = "1"
DEFECT = "none"

SECRET_KEY = "signs nothing"
ALLOWED_HOSTS = ["notes.example.org"]
SECURE_PROXY_SSL_HEADER = ("HTTP_X_FORWARDED_PROTO", "https")
SECURE_SSL_REDIRECT = True
INSTALLED_APPS = ["notes"]
MIDDLEWARE = ["django.middleware.security.SecurityMiddleware", "django.middleware.csrf.CsrfViewMiddleware"]
ROOT_URLCONF = "notes.urls"
USE_I18N = False
USE_TZ = True
LOGGING = {"version": 1, "handlers": {"stderr": {"class": "logging.StreamHandler"}}, "root": {"handlers": ["stderr"]}}

_login = parse_dsn(os.environ["DATABASE_URL"])
# It keeps its connections: a login costs PostgreSQL more than all the rest of a request.
DATABASES = {"default": {"ENGINE": "django.db.backends.postgresql", "NAME": _login.pop("dbname"), "OPTIONS": _login, "CONN_MAX_AGE": 600}}
