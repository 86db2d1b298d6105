//go:build linux

package testcluster

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/testcluster/randomops"
)

const (
	recordInterval    = 100 * time.Millisecond
	recordsPerService = 100_000 // each service has its own range of numbers, so that a failure shows runs of them
	recordTimeout     = 10 * time.Second
)

type recordsByData = map[randomops.Data]randomops.Records

// recordClients has the services of the random operations write and read records, from outside the cluster.
type recordClients struct {
	c       *Cluster
	running []randomops.Service // at the last read
	pause   func()              // ends what keepWriting has begun

	mu        sync.Mutex
	last      map[randomops.Service]int // how many records it was sent; guarded by mu, as all below
	address   map[randomops.Service]string
	confirmed map[confirmation]bool
	fresh     map[confirmation]randomops.Process // since the step began, with the process that wrote each
	served    map[randomops.Version]int          // how many records each version has confirmed
}

// confirmation is a service's word that a data set has a record.
type confirmation struct {
	data   randomops.Data
	record int
}

func newRecordClients(c *Cluster) *recordClients {
	return &recordClients{c: c, pause: func() {}, last: map[randomops.Service]int{}, address: map[randomops.Service]string{}, confirmed: map[confirmation]bool{},
		fresh: map[confirmation]randomops.Process{}, served: map[randomops.Version]int{}}
}

// beginStep has each running service write one record, and returns those that were confirmed. Nothing else may write meanwhile.
func (r *recordClients) beginStep(ctx context.Context) recordsByData {
	clear(r.fresh)
	for _, s := range r.running {
		r.write(ctx, s)
	}
	before, _ := r.written(nil)
	clear(r.fresh)
	return before
}

// keepWriting writes until pause is called. It also tries the services that did not run.
func (r *recordClients) keepWriting(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	for _, s := range randomops.Services {
		wg.Go(func() {
			for tick := time.Tick(recordInterval); ctx.Err() == nil; {
				r.write(ctx, s)
				select {
				case <-ctx.Done():
				case <-tick:
				}
			}
		})
	}
	r.pause = func() {
		cancel()
		wg.Wait()
	}
}

// write sends a record to where the service last ran. A node that it has left passes the connection on.
func (r *recordClients) write(ctx context.Context, s randomops.Service) {
	r.mu.Lock()
	r.last[s]++
	number := recordsPerService*slices.Index(randomops.Services, s) + r.last[s]
	r.mu.Unlock()
	answer, err := r.ask(ctx, s, "write", number)
	if err != nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.served[answer.Version]++
	for d, process := range answer.Writers {
		r.confirmed[confirmation{d, number}], r.fresh[confirmation{d, number}] = true, process
	}
}

// written returns the records that were confirmed in this step, and those among them that the given processes wrote. Nothing may write meanwhile.
func (r *recordClients) written(seen map[randomops.Service]randomops.Answer) (all, lasting recordsByData) {
	all, lasting = recordsByData{}, recordsByData{}
	writers := map[randomops.Data]randomops.Process{}
	for _, answer := range seen {
		maps.Copy(writers, answer.Writers)
	}
	for c, process := range r.fresh {
		if all[c.data] = append(all[c.data], c.record); writers[c.data] == process {
			lasting[c.data] = append(lasting[c.data], c.record)
		}
	}
	return all, lasting
}

func (r *recordClients) confirmedBy(v randomops.Version) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.served[v]
}

// follow notes the address of a service's instance.
func (r *recordClients) follow(s randomops.Service, in Instance) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.address[s] = fmt.Sprintf("%s:%d", r.c.NodeNamed(in.Node).Address(), cmp.Or(in.Ports["records"], s.Port()))
}

// read asks the services that are active on a live node. It drops records that were never confirmed, about which
// nothing was promised. Nothing may write meanwhile.
func (r *recordClients) read(ctx context.Context, status Status) (map[randomops.Service]randomops.Answer, error) {
	seen := map[randomops.Service]randomops.Answer{}
	for _, in := range status.Instances {
		s, isService := randomops.ServiceNamed(in.Service)
		if !isService || in.Phase != phaseActive || !r.c.NodeNamed(in.Node).agentAlive() {
			continue
		}
		r.follow(s, in)
		answer, err := r.ask(ctx, s, "read", 0)
		if err != nil {
			return nil, fmt.Errorf("ask %s on %s: %w", s, in.Node, err)
		}
		for d, records := range answer.Records {
			answer.Records[d] = slices.DeleteFunc(records, func(n int) bool { return r.wasSent(n) && !r.confirmed[confirmation{d, n}] })
		}
		seen[s] = answer
	}
	r.running = slices.Collect(maps.Keys(seen))
	return seen, nil
}

func (r *recordClients) wasSent(record int) bool {
	i := record / recordsPerService
	return i < len(randomops.Services) && record%recordsPerService <= r.last[randomops.Services[i]]
}

func (r *recordClients) ask(ctx context.Context, s randomops.Service, verb string, number int) (randomops.Answer, error) {
	r.mu.Lock()
	address := r.address[s]
	r.mu.Unlock()
	if address == "" {
		return randomops.Answer{}, fmt.Errorf("%s has never run", s)
	}
	ctx, cancel := context.WithTimeout(ctx, recordTimeout)
	defer cancel()
	conn, err := r.c.network.dial(ctx, "tcp", address)
	if err != nil {
		return randomops.Answer{}, err
	}
	context.AfterFunc(ctx, func() { conn.Close() })
	if _, err := fmt.Fprintln(conn, verb, number); err != nil {
		return randomops.Answer{}, err
	}
	text, err := io.ReadAll(conn)
	if err != nil {
		return randomops.Answer{}, err
	}
	return randomops.ParseAnswer(string(text))
}
