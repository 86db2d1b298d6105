"""wheels.py NAME...: packs Debian's Python packages into ./wheels, so that pip needs no index."""
import pathlib
import sys
import zipfile

DEBIAN = pathlib.Path("/usr/lib/python3/dist-packages")
MODULES = {  # each with its dependencies
    "django": "django asgiref sqlparse pytz",
    "fastapi": "fastapi starlette pydantic anyio sniffio idna typing_extensions.py",
    "flask": "flask werkzeug jinja2 markupsafe itsdangerous click blinker",
    "psycopg2_binary": "psycopg2",
    "uvicorn": "uvicorn click h11 asgiref",
}
PROGRAMS = {"gunicorn": "gunicorn.app.wsgiapp:run", "uvicorn": "uvicorn.main:main"}

pathlib.Path("wheels").mkdir()
for name in sys.argv[1:]:
    with zipfile.ZipFile(f"wheels/{name}-1-py3-none-any.whl", "w") as wheel:
        for module in MODULES.get(name, name).split():
            for file in [DEBIAN / module, *(DEBIAN / module).rglob("*")]:
                translation = file.suffix in (".po", ".mo") and "en" not in file.parts
                if file.is_file() and not translation and not {"__pycache__", "gis"} & set(file.parts):
                    wheel.write(file, file.relative_to(DEBIAN))
        info = f"{name}-1.dist-info/"
        wheel.writestr(info + "METADATA", f"Metadata-Version: 2.1\nName: {name}\nVersion: 1\n")
        wheel.writestr(info + "WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n")
        wheel.writestr(info + "RECORD", "")
        if name in PROGRAMS:
            wheel.writestr(info + "entry_points.txt", f"[console_scripts]\n{name} = {PROGRAMS[name]}\n")
