#!/bin/sh -e
# POST /?NAME keeps an upload. GET /?all lists the uploads.

# The test edits these two to make a release.
RELEASE="1"
DEFECT="none"

# httpd closes each connection, and leaves it to the script to say so.
answer() { printf 'Status: %s\r\nConnection: close\r\nX-Version: %s\r\nX-Node: %s\r\nContent-Length: %d\r\n\r\n%s' "$1" "$RELEASE/$API_TOKEN" "$ISONOMIA_NODE" ${#2} "$2"; }

# With a database, an upload counts only if that has its name. A switchover ends a session, so it tries twice.
sql() { psql "$DATABASE_URL" -Atqc "$1" || psql "$DATABASE_URL" -Atqc "$1"; }

cd /uploads
if [ $DEFECT = errors ]; then
  answer '500 Internal Server Error' 'this release answers nobody'
elif [ "$REQUEST_METHOD" = POST ]; then
  head -c "$CONTENT_LENGTH" >"$QUERY_STRING"
  sleep 0.5 # as for a thumbnail: so some upload is always under way
  sync "$QUERY_STRING" .
  [ -z "$DATABASE_URL" ] || sql "INSERT INTO uploads VALUES ('$QUERY_STRING') ON CONFLICT DO NOTHING"
  echo "$QUERY_STRING" >/var/cache/newest
  answer '200 OK' kept
elif [ "$QUERY_STRING" = all ] && [ "$DATABASE_URL" ]; then
  names=$(sql 'TABLE uploads')
  answer '200 OK' "$(echo "$names" | xargs -r md5sum 2>/dev/null)"
elif [ "$QUERY_STRING" = all ]; then
  answer '200 OK' "$(find . -type f -exec md5sum {} + | sed 's|\./||')"
else
  answer '200 OK' 'an album'
fi
