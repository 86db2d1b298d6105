# unit.sh PROGRAM: printed units create, join, restart and rejoin, wait for an address, are never given up, and never create a second cluster.
set -e
. "$TESTDATA/systemd/machine.sh"
home='/run/a b%n $HOME;é'
install -D "$1" "$home/isonomia"
cd "$home"
first='${x} "it'\''s"\n'
export ISONOMIA_NODE=$home/$first/api.sock
# start UNIT FLAG...
start() {
  ./isonomia agent --print-unit "${@:2}" >"/etc/systemd/system/$1.service"
  systemctl daemon-reload
  systemctl start "$1"
}

start one --bootstrap --data "$first" --bind 127.0.0.1:7001 --attribute 'rack=[50%, $a]'
await says leader ./isonomia members
await says '[50%, $a]' ./isonomia members --json

./isonomia token create >token
printf 'data = "../two"\nname = "n2"\nbind = "127.0.0.2:7002"\njoin = ["127.0.0.1:7001"]\ntoken_file = "token"\n' >two.hcl
start two --config two.hcl
await says n2 ./isonomia members --node /run/two/api.sock
[ ! -e /run/two/next-start.json ]
rm token
systemctl restart one two
await says leader ./isonomia members --node /run/two/api.sock
says 'stays a member' ./isonomia agent --prepare --bootstrap --data "$first"

await ./isonomia leave n2 --yes
await says inactive property ActiveState two
start two --config two.hcl --rejoin
await test ! -e /run/two/left

# The name of --bind comes late, and its address still later.
start late --bootstrap --data /run/late --bind late.test:7003
await grep 'the agent waits.*late.test' /run/agent.log
echo 10.9.9.9 late.test >/run/hosts
mount --bind /run/hosts /etc/hosts
[ ! -e /run/late/cluster.json ]
ip address add 10.9.9.9/32 dev lo
await says leader ./isonomia members --node /run/late/api.sock
[ "$(property NRestarts late)" = 0 ]
[ "$(property StartLimitIntervalUSec late)" = 0 ]

# An ordinary user's node stays that user's.
install -d -o 4711 own
setpriv --reuid 4711 --regid 4711 --clear-groups ./isonomia agent --bootstrap --data own --print-unit >own.service
grep -x User=4711 own.service

systemctl stop one
mv "$first" lost
sed -i /^StartLimit/d /etc/systemd/system/one.service # as cb9a0d2 printed it
systemctl daemon-reload
systemctl start one
await grep 'the data directory is empty' /run/agent.log
[ ! -e "$first/cluster.json" ]
await says 6 property NRestarts one # more than systemd's default limit allows
