package state

import "slices"

// Entrance is what a node has last reported about itself as the way in for visitors. It lists only what is wrong, so a new host
// costs no report. Since EntranceVersion.
type Entrance struct {
	// HTTPPort is where its ingress takes plain HTTP, or would. It is never 0.
	HTTPPort  int        `cbor:"1,keyasint"`
	Obstacles []Obstacle `cbor:"2,keyasint,omitempty"`
	// Incomplete says that there are more than MaxObstacles. Nothing is known of the hosts that are not listed.
	Incomplete bool `cbor:"3,keyasint,omitempty"`
}

// Obstacle keeps a node from serving visitors.
type Obstacle struct {
	Kind   ObstacleKind `cbor:"1,keyasint" json:"kind"`
	Host   string       `cbor:"2,keyasint,omitempty" json:"host,omitempty"` // "" = it concerns the whole node
	Detail string       `cbor:"3,keyasint,omitempty" json:"detail,omitempty"`
}

// ObstacleKind says what is in the way.
type ObstacleKind string

// The obstacles that nodes report.
const (
	ObstacleHTTPPort  ObstacleKind = "http_port" // the ingress cannot listen there
	ObstacleHTTPSPort ObstacleKind = "https_port"
	ObstacleProxy     ObstacleKind = "proxy"   // it cannot run
	ObstacleKey       ObstacleKind = "key"     // the cluster has a certificate for Host, and the node has none
	ObstacleCutOff    ObstacleKind = "cut_off" // it does not reach the instances of the ingress that Host names
	// With these two, Host is a floating address: the node cannot have it, or another machine answers for it.
	ObstacleAddress      ObstacleKind = "address"
	ObstacleAddressTaken ObstacleKind = "address_taken"
)

// Equal reports whether two reports say the same.
func (e Entrance) Equal(other Entrance) bool {
	return e.HTTPPort == other.HTTPPort && e.Incomplete == other.Incomplete && slices.Equal(e.Obstacles, other.Obstacles)
}

// ReportEntrance replaces a node's Entrance. The zero one says that the node serves no ingress.
type ReportEntrance struct {
	Node     string   `cbor:"1,keyasint"`
	Entrance Entrance `cbor:"2,keyasint"`
}

// Arrival says where the DNS records of a host lead, as a leader last found them. Since EntranceVersion.
type Arrival struct {
	// Nodes has node ids by address. An entry outlasts its node for as long as the record does.
	Nodes map[string]string `cbor:"1,keyasint"`
	// Elsewhere says that there are other addresses: of a balancer, a CDN or a router. Those may change often, so they are not kept.
	Elsewhere bool `cbor:"2,keyasint,omitempty"`
}

// IsZero reports whether nothing is known.
func (a Arrival) IsZero() bool { return len(a.Nodes) == 0 && !a.Elsewhere }

// RecordArrival replaces the Arrival of a host. The zero one drops it.
type RecordArrival struct {
	Host    string  `cbor:"1,keyasint"`
	Arrival Arrival `cbor:"2,keyasint"`
}

func (ReportEntrance) command() {}
func (RecordArrival) command()  {}

func (t *tx) reportEntrance(c ReportEntrance) Result {
	oversized := func(o Obstacle) bool {
		return len(o.Kind) > MaxNameLength || len(o.Host) > maxHostLength || len(o.Detail) > MaxObstacleDetail
	}
	switch {
	case t.s.Version < EntranceVersion:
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

func (t *tx) recordArrival(c RecordArrival) Result {
	switch {
	case t.s.Version < EntranceVersion:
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
