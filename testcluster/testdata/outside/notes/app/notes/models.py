from django.db import models


class Note(models.Model):
    name = models.TextField(primary_key=True)
    text = models.TextField()
