import os

from django.conf import settings
from django.core.wsgi import get_wsgi_application

os.environ["DJANGO_SETTINGS_MODULE"] = "notes.settings"
application = get_wsgi_application()
if settings.DEFECT == "crashes":
    raise RuntimeError("this release does not start")
