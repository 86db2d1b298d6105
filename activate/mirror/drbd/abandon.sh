# Cuts a primary off as a power cut would, and fails the writes that it holds. It is a script because it must also run
# when the machine shuts down without an agent. The lines above set mount, device, minor, own, relay and proc.

# await TENTHS COMMAND...
await() {
	tries=$1
	shift
	until "$@" || [ $((tries -= 1)) -le 0 ]; do sleep 0.1; done
}
shows() { grep -A1 "^$minor: " "$proc" | grep -q "$1"; }
in_xfs() { [ "$(stat -c %d . 2>/dev/null)" = "$number" ]; }
has_shut_down() { ! in_xfs; }
has_ended() { ! kill -0 "$1" 2>/dev/null; }

shows ro:Primary || exit 0
number=$(stat -Lc '(0x%t << 8) | (0x%T & 255) | (0x%T >> 8 << 20)' "$device")
number=$(($number))

# The working directory pins the file system, so that no other one is shut down.
if cd "$mount" 2>/dev/null && in_xfs; then
	if [ "$1" = sync ] && shows 'ds:[^ ]* . r'; then
		sync -f . >/dev/null 2>&1 &
		await 200 has_ended $!
	fi
	xfs_io -x -c shutdown -c thaw . >/dev/null 2>&1 &
	await 200 has_shut_down
fi
cd /

drbdsetup disconnect "$own" "$relay" --force
await 50 shows ' lo:0 ' # a forced detach does not wait for the disk
drbdsetup detach "$minor" --force
shows 'ds:\(Diskless\|Failed\)' && drbdsetup resume-io "$minor"
