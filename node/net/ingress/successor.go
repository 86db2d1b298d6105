package ingress

import (
	"context"
	"errors"
	"reflect"
	"slices"
)

// connect finds an instance for the request. If a deployment replaces the rule's service meanwhile, the request goes to the new service.
func (x *httpExchange) connect(ctx context.Context, s *upstreamSelection) (*upstreamAttempt, error) {
	b := x.server.balancer
	c, err := b.connectToInstance(ctx, s)
	if !errors.Is(err, errUnavailable) {
		return c, err
	}
	next := x.ruleWithUpdatedBackends()
	if next == nil {
		return nil, err
	}
	x.chooseBackend(next, s)
	return b.connectToInstance(ctx, s)
}

// ruleWithUpdatedBackends returns the rule that now matches the request, if only its backends have changed. Otherwise it returns nil, because the request passed
// only the old access checks.
func (x *httpExchange) ruleWithUpdatedBackends() *pathRule {
	site, _ := x.server.sites.Load().find(x.entry.Host)
	if site == nil || site.System != x.site.System || site.Maintenance != x.site.Maintenance {
		return nil
	}
	now, ok := site.matchPathRules(x.entry.Path)
	if !ok || now.rule == nil || len(now.rule.Backends) == 0 || slices.Equal(now.rule.Backends, x.match.rule.Backends) ||
		!equalExceptBackends(now.rule, x.match.rule) || !slices.EqualFunc(now.guards, x.match.guards, equalExceptBackends) {
		return nil
	}
	return now.rule
}

func equalExceptBackends(a, b *pathRule) bool {
	path := a.Path
	path.Backends = b.Backends
	return reflect.DeepEqual(path, b.Path)
}
