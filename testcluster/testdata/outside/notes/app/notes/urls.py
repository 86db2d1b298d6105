"""POST /?NAME keeps a note. GET /?all lists the notes as md5sum would. GET /?report is slow."""
import hashlib
import os
import time

from django.conf import settings
from django.db import InterfaceError, OperationalError, connection
from django.http import HttpResponse
from django.urls import path

from .models import Note


def answer(request):
    query = request.META["QUERY_STRING"]
    if request.method == "POST":
        Note.objects.get_or_create(name=query, defaults={"text": request.body.decode()})
        return "kept\n"
    if query == "report":
        time.sleep(3)
    if query == "all":
        return "".join(f"{hashlib.md5(n.text.encode()).hexdigest()}  {n.name}\n" for n in Note.objects.all())
    return f"{Note.objects.count()} notes\n"


def index(request):
    if settings.DEFECT == "errors":
        raise RuntimeError("this release answers nobody")
    try:
        text = answer(request)
    except (InterfaceError, OperationalError):  # a switchover ends open connections
        connection.close()
        text = answer(request)
    return HttpResponse(text, headers={"X-Version": f"{settings.RELEASE}/{os.environ['API_TOKEN']}", "X-Node": os.environ["ISONOMIA_NODE"]})


urlpatterns = [path("", index)]
