# What the containers of compose.yaml run. The first argument names a function.
self=$(busybox hostname)

# Answers with the container's name and the address of its client, at a port that may be published and at one that is not.
serve() {
	busybox mkdir -p /tmp/www/cgi-bin
	printf '#!/bin/sh\necho; echo %s $REMOTE_ADDR\n' "$self" >/tmp/www/cgi-bin/who
	busybox chmod +x /tmp/www/cgi-bin/who
	httpd -p 0.0.0.0:81 -h /tmp/www
	exec httpd -f -p 0.0.0.0:80 -h /tmp/www
}

addresses() {
	until [ "$(ask 80 127.0.0.1)" ]; do sleep 0.1; done
	echo $(busybox ip -o -4 address show scope global | busybox awk '{sub("/.*", "", $4); print $4}')
}

# ask PORT HOST... prints the first answer.
ask() {
	port=$1
	shift
	for host; do
		busybox timeout "$PATIENCE" busybox wget -Y off -qO- "http://$host:$port/cgi-bin/who" 2>/dev/null </dev/null &
	done | busybox head -n 1
}

# report WHAT PORT HOST... says who answers, and whether that container sees an address of the caller.
report() {
	what=$1
	shift
	set -- $(ask "$@")
	case "$what/ $(addresses) " in
	*node/* | "$self "*) echo "$self calls $what: ${1:-nobody}" ;;
	*" $2 "*) echo "$self calls $what: $1, which sees the caller" ;;
	*) echo "$self calls $what: ${1:-nobody}" ;;
	esac
}

# call NODE [SERVICE ADDRESSES]...
call() {
	report "proxy at the node" 8080 "$1" &
	report "db at the node" 5432 "$1" &
	report "172.20.0.100" 81 172.20.0.100 &
	shift
	while [ $# -gt 0 ]; do
		for port in 80 81; do
			report "$1 by name at $port" $port "$1" &
			report "$1 by address at $port" $port $2 &
		done
		shift 2
	done
	wait
}

"$@"
