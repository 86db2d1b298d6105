#!/bin/sh
# make.sh KIND makes a new project in the current directory, with the kind's own generator if it has one.
# The nodes of tests reach no registry, so the projects bring their dependencies.
set -eu
here=$(dirname "$0")

wheels() { # the first is the project's; init must ask for the others
	/usr/bin/python3 "$here/wheels.py" "$@"
	printf -- '--no-index\n--find-links wheels\n%s\n' "$1" >requirements.txt
}

npm_cache() {
	npm install --cache npm-cache --no-audit --no-fund --omit-lockfile-registry-resolved=false
	printf 'cache=npm-cache\noffline=true\naudit=false\nregistry=%s\n' "$(npm config get registry)" >.npmrc
}

server() {
	cat <<-END
		#!/usr/bin/python3
		import http.server, os, socketserver
		socketserver.TCPServer(("", int(os.environ["PORT"])), http.server.SimpleHTTPRequestHandler).serve_forever()
	END
}

dockerfile() {
	echo "Hello from an image" >page
	mkdir root
	cp --parents /bin/busybox $(ldd /bin/busybox | grep -o '/[^ ]*') root
	printf 'FROM scratch\nCOPY root /\nCOPY page /www/index.html\nEXPOSE 80\nCMD ["/bin/busybox", "httpd", "-f", "-h", "/www"]\n' >Dockerfile
}

case $1 in
example) ;;
without-init) dockerfile && sed -i 's/EXPOSE 80/EXPOSE 3000/; s/"-f"/"-fp3000"/' Dockerfile ;;
static) echo "Hello from a page" >index.html ;;
executable) server >serve && chmod +x serve ;;
script) server >app.py ;;
procfile)
	server >serve
	printf 'web: python3 serve\nclock: echo ticking; exec sleep 1000\nrelease: echo released\n' >Procfile
	;;
django)
	django-admin startproject shop .
	wheels django gunicorn whitenoise psycopg2_binary
	;;
flask)
	printf 'from flask import Flask\napp = Flask(__name__)\n@app.route("/")\ndef front(): return "Hello from Flask"\n' >app.py
	wheels flask gunicorn
	;;
fastapi) # it has no front page
	printf 'from fastapi import FastAPI\napp = FastAPI()\n@app.get("/items")\ndef items(): return ["tea"]\n' >main.py
	wheels fastapi uvicorn
	;;
express) npx --yes express-generator@4.16.1 --no-view . && npm_cache ;;
vite) npx --yes create-vite@5.5.5 . --template vanilla && npm_cache ;;
go)
	go mod init example.org/hello
	cat >main.go <<-END
		package main

		import ("net/http"; "os")

		func main() {
		  http.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) { w.Write([]byte("Hello from Go")) })
		  http.ListenAndServe(":"+os.Getenv("PORT"), nil)
		}
	END
	;;
rust)
	/usr/bin/cargo init --name hello
	cat >src/main.rs <<-'END'
		use std::io::{Read, Write};

		fn main() {
		    let address = format!("0.0.0.0:{}", std::env::var("PORT").unwrap());
		    for mut client in std::net::TcpListener::bind(address).unwrap().incoming().flatten() {
		        let _ = client.read(&mut [0; 4096]);
		        let _ = client.write_all(b"HTTP/1.0 200 OK\r\n\r\nHello from Rust");
		    }
		}
	END
	;;
dockerfile) dockerfile ;;
compose)
	dockerfile
	echo 'services: {web: {build: ., init: true, expose: [80], x-isonomia: {ingress: compose.localhost}}}' >compose.yaml
	;;
*) exit 2 ;;
esac
