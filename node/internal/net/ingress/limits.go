package ingress

import (
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/net/routing"
)

const (
	maxConnections = 32768
	maxHeld        = 8192
	maxHeaderBytes = 64 << 10
	maxStreams     = 250       // of one connection of HTTP/2 or 3
	maxBuffered    = 256 << 20 // the memory of all spools
	maxSpooled     = 1 << 30   // their files
	maxCompressing = 256       // responses, each with about a megabyte of memory
	minWindow      = 64 << 10
	maxWindow      = 1 << 20
)

// How many bytes of the machine's memory allow one of each. A connection takes about 30 kB, and with a request 50 to 80 kB.
// Requests that wait get less room than WebSockets and streams: many of them are a fault, and not ordinary use.
const (
	memoryPerConnection   = 128 << 10
	memoryPerRequest      = 192 << 10
	memoryPerWaiting      = 512 << 10
	memoryPerCompressor   = 32 << 20
	memoryPerBufferedByte = 16
	memoryPerWindowByte   = 4096
)

// limits are the bounds that follow the machine, or that tests shorten.
type limits struct {
	connections int
	requests    int
	waiting     int // requests for a server, until their response begins
	held        int
	compressing int
	window      int           // bytes that a peer of HTTP/2 may send ahead
	buffered    int           // bytes of spools in memory
	spooled     int           // and on disk
	queue       time.Duration // for a slot of max_requests
	abandoned   time.Duration // for which a request keeps its slot after its visitor has left
	crossing    time.Duration // for the close of an idle connection to pass the relays of a node
	auth        time.Duration // for the whole answer of a forward authentication
	header      time.Duration // for a handshake, and for a request's header
	keepAlive   time.Duration // between a client's requests; above the 60 s of most balancers, so that they close first
	client      time.Duration // of silence while the client has to send or read
	response    time.Duration // of silence before the response begins
	hold        time.Duration // for an instance
	poolIdle    time.Duration // below the 2 s of gunicorn and the 5 s of Node.js, so that we close first
	poolAge     time.Duration
	drain       time.Duration // for the last request of an idle connection, and for all of HTTP/3
}

// limitsFor returns the limits on a machine with so many bytes of memory.
func limitsFor(memory int64) limits {
	onePer := func(bytes, most int64) int { return int(min(memory/bytes, most)) }
	l := limits{
		connections: onePer(memoryPerConnection, maxConnections), requests: onePer(memoryPerRequest, maxConnections),
		waiting: onePer(memoryPerWaiting, maxConnections), held: onePer(memoryPerWaiting, maxHeld),
		compressing: onePer(memoryPerCompressor, maxCompressing), window: max(minWindow, onePer(memoryPerWindowByte, maxWindow)),
		buffered: onePer(memoryPerBufferedByte, maxBuffered), spooled: maxSpooled,
		header: 10 * time.Second, keepAlive: 2 * time.Minute, client: time.Minute, response: 5 * time.Minute, hold: time.Minute,
		auth: 30 * time.Second, queue: 5 * time.Second, abandoned: 30 * time.Second, crossing: 25 * time.Millisecond,
		poolIdle: time.Second, poolAge: routing.PoolAge, drain: 10 * time.Second,
	}
	var files unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_NOFILE, &files) == nil { // an eighth is left for traffic between services
		l.connections = int(min(uint64(l.connections), files.Cur/8*5))
		l.requests = int(min(uint64(l.requests), files.Cur/4))
	}
	return l
}
