# Starts PostgreSQL in the working directory, which it fills the first time. $0 is its address, $1 its port.
if ! [ -e db/PG_VERSION ]; then
  initdb -D db --auth-local=peer --auth-host=scram-sha-256
  echo "host all all all scram-sha-256" >> db/pg_hba.conf
fi
exec postgres -D db -k "$PWD" -h "$0" -p "$1"
