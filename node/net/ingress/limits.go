package ingress

import (
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
)

const (
	maxConnections     = 32768
	maxHeld            = 8192
	maxHeaderBytes     = 64 << 10
	maxStreams         = 250       // concurrent streams per HTTP/2 or HTTP/3 connection
	maxBuffered        = 256 << 20 // total memory of all spools (body buffers)
	maxSpooled         = 1 << 30   // total size of the temporary files that buffer bodies
	maxCompressing     = 256       // each compressed response takes about a megabyte of memory
	minFlowWindowBytes = 64 << 10
	maxFlowWindowBytes = 1 << 20
)

// Each ingress quota is the machine's memory divided by one of these sizes. A connection takes about 30 kB, or 50 to 80 kB with a request. Waiting
// requests get a lower limit than WebSockets and streams, because many waiting requests indicate a fault.
const (
	memoryPerConnection     = 128 << 10
	memoryPerRequest        = 192 << 10
	memoryPerWaitingRequest = 512 << 10
	memoryPerCompressor     = 32 << 20
	memoryPerBufferedByte   = 16
	memoryPerWindowByte     = 4096
)

// limits holds the ingress's quotas, which scale with the machine's memory, and its timeouts, which tests shorten.
type limits struct {
	connections int
	requests    int
	waiting     int // requests that wait for an upstream's response to begin
	held        int
	compressing int
	window      int           // HTTP/2 flow-control window, in bytes
	buffered    int           // bytes of buffered bodies in memory
	spooled     int           // bytes of buffered bodies on disk
	queue       time.Duration // how long a request waits for a max_requests slot
	abandoned   time.Duration // how long a request keeps its max_requests slot after its client has disconnected
	crossing    time.Duration // how long it may take for an instance's close of an idle connection to reach the ingress through the proxies
	auth        time.Duration // timeout for the whole response of a forward-auth server
	header      time.Duration // timeout for a TLS handshake, and for reading a request's headers
	keepAlive   time.Duration // idle time between a client's requests; above most load balancers' 60 s, so that they close first
	client      time.Duration // how long a client may stall while it sends or receives
	response    time.Duration // how long a service may be silent before its response begins
	hold        time.Duration // how long a request waits for an instance to become reachable
	poolIdle    time.Duration // idle time of upstream connections; below gunicorn's 2 s and Node.js's 5 s, so that the ingress closes first
	poolAge     time.Duration
	drain       time.Duration // at shutdown, how long to wait for idle connections to send a last request, and for HTTP/3 to finish

	question   time.Duration // how long a question about a host may wait for its turn, and then for its answer
	recheck    time.Duration // how long a visitor of a host that is already served waits for that answer
	approval   time.Duration // how long the approval of such a host is remembered
	refusal    time.Duration // how long any other answer is remembered
	firstVisit time.Duration // how long a visitor of an approved host waits for its certificate
}

func limitsForMemory(memory int64) limits {
	onePer := func(bytes, most int64) int { return int(min(memory/bytes, most)) }
	l := limits{
		connections: onePer(memoryPerConnection, maxConnections), requests: onePer(memoryPerRequest, maxConnections),
		waiting: onePer(memoryPerWaitingRequest, maxConnections), held: onePer(memoryPerWaitingRequest, maxHeld),
		compressing: onePer(memoryPerCompressor, maxCompressing), window: max(minFlowWindowBytes, onePer(memoryPerWindowByte, maxFlowWindowBytes)),
		buffered: onePer(memoryPerBufferedByte, maxBuffered), spooled: maxSpooled,
		header: 10 * time.Second, keepAlive: 2 * time.Minute, client: time.Minute, response: 5 * time.Minute, hold: time.Minute,
		auth: 30 * time.Second, queue: 5 * time.Second, abandoned: 30 * time.Second, crossing: 25 * time.Millisecond,
		poolIdle: time.Second, poolAge: routing.PoolAge, drain: 10 * time.Second,
		question: 5 * time.Second, recheck: 200 * time.Millisecond, approval: time.Minute, refusal: 10 * time.Second, firstVisit: 30 * time.Second,
	}
	var files unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_NOFILE, &files) == nil { // connections may take 5/8 of the file descriptors and requests 2/8, which leaves 1/8 for traffic between services
		l.connections = int(min(uint64(l.connections), files.Cur/8*5))
		l.requests = int(min(uint64(l.requests), files.Cur/4))
	}
	return l
}
