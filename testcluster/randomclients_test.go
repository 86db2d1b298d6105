//go:build linux

package testcluster

import (
	"context"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/testcluster/randomops"
)

const (
	recordInterval = 250 * time.Millisecond // each record starts a process, so a higher rate would leave room for fewer seeds
	recordTimeout  = 10 * time.Second
)

type recordsByData = map[randomops.Data]randomops.Records

// recordClients has the containers of the random operations write and read records, from outside the cluster.
type recordClients struct {
	c *Cluster

	mu           sync.Mutex
	last         map[randomops.Service]int // the number of its last record; guarded by mu, as all below
	address      map[randomops.Service]string
	acknowledged recordsByData // ever
	fresh        recordsByData // since the last call of takeFresh
}

func newRecordClients(c *Cluster) *recordClients {
	return &recordClients{c: c, last: map[randomops.Service]int{}, address: map[randomops.Service]string{}, acknowledged: recordsByData{}, fresh: recordsByData{}}
}

// writeOnce has each running service write one record, and returns those that were acknowledged.
func (r *recordClients) writeOnce(ctx context.Context) recordsByData {
	for _, s := range randomops.Services {
		r.write(ctx, s)
	}
	return r.takeFresh()
}

// keepWriting writes until stop is called, which returns the records that were acknowledged.
func (r *recordClients) keepWriting(ctx context.Context) (stop func() recordsByData) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	for _, s := range randomops.Services {
		wg.Go(func() {
			for tick := time.Tick(recordInterval); ctx.Err() == nil; {
				select {
				case <-ctx.Done():
				case <-tick:
					r.write(ctx, s)
				}
			}
		})
	}
	return func() recordsByData {
		cancel()
		wg.Wait()
		return r.takeFresh()
	}
}

// write sends a record to where the service last ran. A node that it has left passes the connection on.
func (r *recordClients) write(ctx context.Context, s randomops.Service) {
	r.mu.Lock()
	r.last[s]++
	number, address := r.last[s], r.address[s]
	r.mu.Unlock()
	if address == "" {
		return
	}
	answer, err := r.ask(ctx, address, number)
	if err != nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for d := range answer.Records {
		r.acknowledged[d], r.fresh[d] = append(r.acknowledged[d], number), append(r.fresh[d], number)
	}
}

func (r *recordClients) takeFresh() (fresh recordsByData) {
	r.mu.Lock()
	defer r.mu.Unlock()
	fresh, r.fresh = r.fresh, recordsByData{}
	return fresh
}

// read asks the services that are active on a live node. It drops records that were never acknowledged, about which
// nothing was promised. Nothing may write meanwhile.
func (r *recordClients) read(ctx context.Context, status Status) (map[randomops.Service]randomops.Answer, error) {
	seen := map[randomops.Service]randomops.Answer{}
	clear(r.address)
	for _, in := range status.Instances {
		s := randomops.Service(in.Service)
		if !slices.Contains(randomops.Services, s) || in.Phase != phaseActive || !r.c.NodeNamed(in.Node).agentAlive() {
			continue
		}
		r.address[s] = fmt.Sprintf("%s:%d", r.c.NodeNamed(in.Node).Address(), s.Port())
		answer, err := r.ask(ctx, r.address[s], randomops.OnlyRead)
		if err != nil {
			return nil, fmt.Errorf("ask %s on %s: %w", s, in.Node, err)
		}
		for d, records := range answer.Records {
			answer.Records[d] = slices.DeleteFunc(records, func(n int) bool { return n <= r.last[s] && !slices.Contains(r.acknowledged[d], n) })
		}
		seen[s] = answer
	}
	return seen, nil
}

func (r *recordClients) ask(ctx context.Context, address string, record int) (randomops.Answer, error) {
	ctx, cancel := context.WithTimeout(ctx, recordTimeout)
	defer cancel()
	conn, err := r.c.network.dial(ctx, "tcp", address)
	if err != nil {
		return randomops.Answer{}, err
	}
	context.AfterFunc(ctx, func() { conn.Close() })
	if _, err := fmt.Fprintln(conn, record); err != nil {
		return randomops.Answer{}, err
	}
	text, err := io.ReadAll(conn)
	if err != nil {
		return randomops.Answer{}, err
	}
	return randomops.ParseAnswer(string(text))
}
