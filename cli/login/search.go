package login

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/mesh"
)

const (
	stagger = 200 * time.Millisecond // between the starts of two attempts
	// grace is the least time for which a manager with a leader is awaited, once one without has answered.
	grace = 700 * time.Millisecond
)

// search returns the first manager that answers and has a leader, or else the first that answers. It closes the others.
func search(ctx context.Context, endpoints []mesh.Endpoint, call func(context.Context, mesh.Endpoint) (*manager, error)) (*manager, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type result struct {
		*manager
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
	var leaderless *manager
	var enough <-chan time.Time
	var errs []error
	for started, ended := 0, 0; ended < len(endpoints); {
		if started < len(endpoints) {
			go attempt(endpoints[started])
			if started++; leaderless != nil {
				continue // all get the whole grace
			}
		}
		select {
		case <-time.After(stagger):
		case <-enough:
			return leaderless, nil
		case r := <-results:
			switch ended++; {
			case r.err != nil:
				errs = append(errs, r.err)
			case r.hasLeader:
				leaderless.close()
				return r.manager, nil
			case leaderless != nil:
				r.close()
			default:
				leaderless, enough = r.manager, time.After(max(grace, 2*r.took))
				endpoints = union(endpoints, file{Entrance: r.entrance}.endpoints())
			}
		}
	}
	if leaderless != nil {
		return leaderless, nil
	}
	return nil, errors.Join(mesh.ErrUnreachable, errors.Join(errs...))
}

func union(a, b []mesh.Endpoint) (all []mesh.Endpoint) {
	for _, at := range slices.Concat(a, b) {
		if !slices.Contains(all, at) {
			all = append(all, at)
		}
	}
	return all
}
