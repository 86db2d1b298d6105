from django.db import migrations, models


class Migration(migrations.Migration):
    initial = True
    operations = [
        migrations.CreateModel("Note", [("name", models.TextField(primary_key=True, serialize=False)), ("text", models.TextField())]),
    ]
