package state

import "slices"

// Entrance is a node's latest report on whether it can serve ingress clients. It lists only faults, so adding a host name needs no new report. Since
// fourthRelease.
type Entrance struct {
	// HTTPPort is the port on which the node's ingress accepts, or should accept, plain HTTP. It is never 0.
	HTTPPort  int        `cbor:"1,keyasint"`
	Obstacles []Obstacle `cbor:"2,keyasint,omitempty"`
	// Incomplete is set if the node has more than MaxObstacles faults. The status of unlisted host names is then unknown.
	Incomplete bool `cbor:"3,keyasint,omitempty"`
}

// Obstacle is a fault that prevents a node from serving ingress clients.
type Obstacle struct {
	Kind   ObstacleKind `cbor:"1,keyasint" json:"kind"`
	Host   string       `cbor:"2,keyasint,omitempty" json:"host,omitempty"` // empty if the fault affects the whole node
	Detail string       `cbor:"3,keyasint,omitempty" json:"detail,omitempty"`
}

// ObstacleKind classifies the faults that prevent a node from serving ingress clients.
type ObstacleKind string

// The faults that can prevent a node from serving ingress clients.
const (
	ObstacleHTTPPort  ObstacleKind = "http_port" // the ingress cannot listen on the port
	ObstacleHTTPSPort ObstacleKind = "https_port"
	ObstacleProxy     ObstacleKind = "proxy"   // the proxy process cannot run
	ObstacleKey       ObstacleKind = "key"     // the cluster has a TLS certificate for the host name, but this node lacks it
	ObstacleCutOff    ObstacleKind = "cut_off" // the node cannot reach the backends of the ingress named by Host
	// For the next two kinds, Host is a floating IP address: the node cannot take the address, or another machine already answers for it.
	ObstacleAddress      ObstacleKind = "address"
	ObstacleAddressTaken ObstacleKind = "address_taken"
)

// Equal reports whether two reports have the same port and the same faults.
func (e Entrance) Equal(other Entrance) bool {
	return e.HTTPPort == other.HTTPPort && e.Incomplete == other.Incomplete && slices.Equal(e.Obstacles, other.Obstacles)
}

// ReportEntrance is the command that replaces a node's ingress status. A zero Entrance means that the node serves no ingress.
type ReportEntrance struct {
	Node     string   `cbor:"1,keyasint"`
	Entrance Entrance `cbor:"2,keyasint"`
}

// Arrival records to which nodes the DNS records of a host name point, as the leader last resolved them. Since fourthRelease.
type Arrival struct {
	// Nodes maps IP addresses to node ids. An entry stays after its node is removed, for as long as the DNS record exists.
	Nodes map[string]string `cbor:"1,keyasint"`
	// Elsewhere is set if the name also resolves to a load balancer, CDN or router. Such addresses may change often, so they are not stored.
	Elsewhere bool `cbor:"2,keyasint,omitempty"`
}

// IsZero reports whether no DNS result is recorded.
func (a Arrival) IsZero() bool { return len(a.Nodes) == 0 && !a.Elsewhere }

// RecordArrival is the command that stores where a host name resolves to. A zero Arrival deletes the record.
type RecordArrival struct {
	Host    string  `cbor:"1,keyasint"`
	Arrival Arrival `cbor:"2,keyasint"`
}

func (ReportEntrance) command() {}
func (RecordArrival) command()  {}

func (t *tx) recordNodeIngressStatus(c ReportEntrance) Result {
	oversized := func(o Obstacle) bool {
		return len(o.Kind) > MaxNameLength || len(o.Host) > maxHostLength || len(o.Detail) > MaxObstacleDetail
	}
	switch {
	case t.s.Version < fourthRelease:
		return refuse(ErrInvalid, "every node must be upgraded first")
	case !t.s.IsMember(c.Node):
		return refuse(ErrUnknown, "node %s is not a member", c.Node)
	case len(c.Entrance.Obstacles) > MaxObstacles || slices.ContainsFunc(c.Entrance.Obstacles, oversized):
		return refuse(ErrLimit, "a node reports at most %d obstacles, each with %d bytes of detail", MaxObstacles, MaxObstacleDetail)
	case c.Entrance.HTTPPort == 0:
		t.s.Entrances = t.s.Entrances.Delete(c.Node)
	default:
		t.s.Entrances = t.s.Entrances.Set(c.Node, c.Entrance)
	}
	return Result{}
}

func (t *tx) recordHostDNSResolution(c RecordArrival) Result {
	switch {
	case t.s.Version < fourthRelease:
		return refuse(ErrInvalid, "every node must be upgraded first")
	case c.Arrival.IsZero():
		t.s.Arrivals = t.s.Arrivals.Delete(c.Host)
	case t.s.HostOwner(c.Host) == "":
		return refuse(ErrUnknown, "no system has the host %.80q", c.Host)
	case len(c.Arrival.Nodes) > MaxHostAddresses || !t.s.Arrivals.Has(c.Host) && t.s.Arrivals.Len() >= MaxArrivals:
		return refuse(ErrLimit, "the cluster remembers %d addresses for each of %d hosts", MaxHostAddresses, MaxArrivals)
	default:
		t.s.Arrivals = t.s.Arrivals.Set(c.Host, c.Arrival)
	}
	return Result{}
}
