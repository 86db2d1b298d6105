package ingress

import (
	"context"
	"errors"
	"reflect"
	"slices"
)

// connect finds an instance for the request. If a deployment replaces its service meanwhile, the request goes to the new one.
func (x *exchange) connect(ctx context.Context, s *search) (*attempt, error) {
	b := x.server.balancer
	c, err := b.connect(ctx, s)
	if !errors.Is(err, errUnavailable) {
		return c, err
	}
	next := x.successor()
	if next == nil {
		return nil, err
	}
	x.chooseBackend(next, s)
	return b.connect(ctx, s)
}

// successor returns the rule that matches the request now, if only its backends are new: the request has passed no other guards.
func (x *exchange) successor() *rule {
	site, _ := x.server.sites.Load().find(x.entry.Host)
	if site == nil || site.System != x.site.System || site.Maintenance != x.site.Maintenance {
		return nil
	}
	now, ok := site.match(x.entry.Path)
	if !ok || now.rule == nil || len(now.rule.Backends) == 0 || slices.Equal(now.rule.Backends, x.match.rule.Backends) ||
		!sameSettings(now.rule, x.match.rule) || !slices.EqualFunc(now.guards, x.match.guards, sameSettings) {
		return nil
	}
	return now.rule
}

func sameSettings(a, b *rule) bool {
	path := a.Path
	path.Backends = b.Backends
	return reflect.DeepEqual(path, b.Path)
}
