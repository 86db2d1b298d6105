# package.sh deb|rpm: the life of a package. Two versions of it are in the working directory.
set -e
. "$TESTDATA/systemd/machine.sh"
old=$(echo "$PWD"/isonomia_1.0.0-dev*."$1") new=$(echo "$PWD"/isonomia_1.0.0_*."$1")
if [ "$1" = deb ]; then
  put() { dpkg --refuse-downgrade --install "$1"; }
  purge() { dpkg --purge isonomia; }
else
  put() { rpm --dbpath /var/lib/rpm --nodeps --upgrade "$1"; }
  purge() { rpm --dbpath /var/lib/rpm --erase isonomia; }
fi
service() { pgrep -xf 'sleep 100000'; }

says 'agent --prepare --bootstrap' put "$old"
[ "$(property ActiveState)" = inactive ]
enabled=/etc/systemd/system/multi-user.target.wants/isonomia.service
[ ! -L $enabled ]

echo 'name = "edited"' >>/etc/isonomia/agent.hcl
(umask 077 && isonomia agent --prepare --bootstrap)
systemctl enable --now isonomia
await says leader isonomia members
await says edited isonomia members
cp -r "$TESTDATA/models/one" /run/model
isonomia deploy --yes /run/model
await service
pid=$(service) agent=$(property MainPID)

put "$new"
await says leader isonomia members
[ "$(property MainPID)" != "$agent" ]
await test "/proc/$(($(ps -o ppid= -p "$pid")))/exe" -ef /usr/bin/isonomia # the keeper is the new one
[ "$(service)" = "$pid" ]
[ -L $enabled ]
grep -q edited /etc/isonomia/agent.hcl

says 'is kept' purge
[[ ! -e /usr/bin/isonomia && ! -L $enabled && $(property MainPID) = 0 && $(service) = "$pid" ]]
ls /var/lib/isonomia/state/*/notes

says 'This machine has a node' put "$new"
systemctl start isonomia
await says notes isonomia status

# The package leaves a hand-installed agent alone.
cp /usr/bin/isonomia /usr/local/bin/
/usr/local/bin/isonomia agent --data /var/lib/isonomia --print-unit >/etc/systemd/system/isonomia.service
systemctl daemon-reload
systemctl restart isonomia
agent=$(property MainPID)
purge
says '/usr/local/bin/isonomia hides' put "$new"
[ "$(property MainPID)" = "$agent" ]

# From an archive to a package, as docs/start/INSTALL.md has it.
await says leader isonomia members
systemctl disable isonomia
rm /etc/systemd/system/isonomia.service /usr/local/bin/isonomia
systemctl enable isonomia
systemctl restart isonomia
await says leader /usr/bin/isonomia members
[ "$(service)" = "$pid" ]
