package state

import (
	"cmp"
	"slices"
)

// Stamp says when a command began, in an order that needs no clock: by the State that the leader had then, by its raft term, and by the number of
// stamps that it had given out. Since Version 26.
type Stamp struct {
	Epoch uint64 `cbor:"1,keyasint,omitempty"`
	Index uint64 `cbor:"2,keyasint,omitempty"`
	Term  uint64 `cbor:"3,keyasint,omitempty"`
	Count uint64 `cbor:"4,keyasint,omitempty"`
}

// Before reports whether a was given out before b.
func (a Stamp) Before(b Stamp) bool {
	return cmp.Or(cmp.Compare(a.Epoch, b.Epoch), cmp.Compare(a.Index, b.Index), cmp.Compare(a.Term, b.Term), cmp.Compare(a.Count, b.Count)) < 0
}

// Request is a deploy, undeploy or rollback that the leader has accepted, even if it had nothing to change. Since Version 26.
type Request struct {
	Stamp    Stamp    `cbor:"1,keyasint"`
	Services []string `cbor:"2,keyasint,omitempty"` // that it was about; none = the whole system
	By       string   `cbor:"3,keyasint,omitempty"`
}

// IsAbout reports whether the request has decided what becomes of a service.
func (r Request) IsAbout(service string) bool {
	return len(r.Services) == 0 || slices.Contains(r.Services, service)
}

// Covers reports whether r is about everything that the other request is about.
func (r Request) Covers(other Request) bool {
	return len(r.Services) == 0 || len(other.Services) > 0 && !slices.ContainsFunc(other.Services, func(service string) bool { return !r.IsAbout(service) })
}

// Requests lists those requests of a system that no later one covers, in the order of their acceptance. Since Version 26.
type Requests struct {
	Latest []Request `cbor:"1,keyasint"`
}

// RecordRequest adds a request to those of a system. Since Version 26.
type RecordRequest struct {
	System  string  `cbor:"1,keyasint"`
	Request Request `cbor:"2,keyasint"`
}

func (RecordRequest) command() {}

func (t *tx) recordRequest(c RecordRequest) Result {
	if t.s.Version < eighthRelease || !ValidSystem(c.System) {
		return refuse(ErrInvalid, "the cluster is not upgraded yet, or the system's name is not valid")
	}
	latest := slices.DeleteFunc(slices.Clone(t.s.Requests.At(c.System).Latest), func(old Request) bool {
		return c.Request.Covers(old) && !c.Request.Stamp.Before(old.Stamp)
	})
	latest = append(latest, c.Request)
	t.s.Requests = t.s.Requests.Set(c.System, Requests{Latest: latest[max(len(latest)-maxRequests, 0):]})
	return Result{}
}
