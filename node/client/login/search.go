package login

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/mesh"
)

const (
	dialStaggerDelay = 200 * time.Millisecond // the delay between starting connection attempts to successive managers
	// minWaitForLeader is the shortest time to keep looking for a manager with a leader, after a manager without one has answered.
	minWaitForLeader = 700 * time.Millisecond
)

// dialManagersInParallel dials endpoints in parallel. It returns the first manager with a leader, or else the first to answer, and closes the rest.
func dialManagersInParallel(ctx context.Context, endpoints []mesh.Endpoint, call func(context.Context, mesh.Endpoint) (*managerConn, error)) (*managerConn, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type result struct {
		*managerConn
		err  error
		took time.Duration
	}
	results, over := make(chan result), make(chan struct{})
	defer close(over)
	attempt := func(at mesh.Endpoint) {
		began := time.Now()
		m, err := call(ctx, at)
		select {
		case results <- result{m, err, time.Since(began)}:
		case <-over:
			m.close()
		}
	}
	var leaderless *managerConn
	var enough <-chan time.Time
	var errs []error
	for started, ended := 0, 0; ended < len(endpoints); {
		if started < len(endpoints) {
			go attempt(endpoints[started])
			if started++; leaderless != nil {
				continue // a manager without a leader has answered: start the remaining attempts at once, so that each gets the full waiting time
			}
		}
		select {
		case <-time.After(dialStaggerDelay):
		case <-enough:
			return leaderless, nil
		case r := <-results:
			switch ended++; {
			case r.err != nil:
				errs = append(errs, r.err)
			case r.hasLeader:
				leaderless.close()
				return r.managerConn, nil
			case leaderless != nil:
				r.close()
			default:
				leaderless, enough = r.managerConn, time.After(max(minWaitForLeader, 2*r.took))
				endpoints = mergeEndpoints(endpoints, storedLogin{Entrance: r.entrance}.managerEndpoints())
			}
		}
	}
	if leaderless != nil {
		return leaderless, nil
	}
	return nil, errors.Join(mesh.ErrUnreachable, errors.Join(errs...))
}

func mergeEndpoints(a, b []mesh.Endpoint) (all []mesh.Endpoint) {
	for _, at := range slices.Concat(a, b) {
		if !slices.Contains(all, at) {
			all = append(all, at)
		}
	}
	return all
}
