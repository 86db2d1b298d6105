package access

import (
	"net/http"
	"slices"
	"strings"
)

// Answer checks access like Protect, but only for the API routes of release a471ed3, which it recognises by path. It remains for other programs: the
// agent does not use it, and new routes are not added here.
func (g Guard) Answer(needs Right, handler http.HandlerFunc) http.HandlerFunc {
	released := []string{"/v1/version", "/v1/members", "/v1/infrastructure", "/v1/entrance", "/v1/tokens", "/v1/people", "/v1/objects", "/v1/objects/missing",
		"/v1/backups", "/v1/backup/status", "/v1/backup/remotes", "/v1/backup/progress", "/v1/usage", "/v1/usage/history", "/v1/openapi.json",
		"/v1/changes", "/v1/timeline", "/v1/drain/plan", "/v1/ingress",
		"/v1/certificates", "/v1/certificates/renew", "/v1/certificates/root", "/v1/certificates/settings",
		"/v1/ca", "/v1/objects/done", "/v1/ports", "/v1/whatif", "/v1/cluster", "/v1/systems", "/v1/events", "/v1/alerts", "/v1/sequence"}
	return func(w http.ResponseWriter, req *http.Request) {
		path := req.URL.Path
		ofNoSystem := slices.Contains(released, path) || slices.Contains(metricsRolePaths, path) || strings.HasPrefix(path, tokensPath)
		g.Protect(needs, ofNoSystem, handler)(w, req)
	}
}
