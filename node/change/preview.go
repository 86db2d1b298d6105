package change

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/external"
	"github.com/isonomia-mesh/isonomia/model/previews"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/parsed"
)

// This file has what a deployment does for a system that is a copy of another, or that expires. preview_data.go copies the data.

// previewTerms returns the command that gives a system the terms of a request.
func previewTerms(s *state.State, system string, req api.PlanRequest) (state.SetPreview, error) {
	if req.CopyOf != "" {
		if _, err := sourceModel(s, req.CopyOf); err != nil {
			return state.SetPreview{}, err
		}
	}
	c, err := previews.Change(s, system, previews.Terms{CopyOf: req.CopyOf, TTL: req.TTL}, time.Now())
	switch {
	case errors.Is(err, previews.ErrEnding):
		return c, &api.Error{Code: api.CodeConflict, Message: "nothing was changed: " + err.Error(), Hint: "Try again in a moment."}
	case err != nil:
		return c, &api.Error{Code: api.CodeConflict, Message: "nothing was changed: " + err.Error(), Hint: "Give the new system a name of its own, such as --system pr-12."}
	}
	c.Preview.Outgoing = c.Preview.CopyOf != "" && previews.AllowsOutgoing(parsed.Model, s, c.Preview.CopyOf)
	return c, nil
}

// storePreviewTerms proposes a result of previewTerms, unless it changes nothing.
func (n *Deployer) storePreviewTerms(ctx context.Context, c state.SetPreview) error {
	if c.Preview.Equal(c.Was) {
		return nil
	}
	return n.Cluster.Propose(ctx, c)
}

// sourceModel returns the last model of a system that is to be copied, even if it is down.
func sourceModel(s *state.State, system string) (*config.Model, error) {
	in, _ := query.LastModel(s, system)
	if !query.IsComposeProject(in.Source) {
		return nil, &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("no Compose project was deployed as system %.80q, so there is nothing to copy", system), Hint: "See isonomia ls."}
	}
	m, diags := plan.StoredModel(parsed.Model, s, in)
	if diags.HasErrors() {
		return nil, InvalidModel(diags, in.Source)
	}
	return m, nil
}

// describeCopySource returns nil unless the system is a copy, or is to become one of copyOf.
func describeCopySource(s *state.State, system, copyOf string) (*api.CopySource, error) {
	terms, err := previewTerms(s, system, api.PlanRequest{CopyOf: copyOf})
	if source := terms.Preview.CopyOf; copyOf != "" && err != nil {
		return nil, err
	} else if source == "" {
		return nil, nil
	}
	out := &api.CopySource{System: terms.Preview.CopyOf}
	if m, err := sourceModel(s, out.System); err == nil { // a source that is gone has nothing to protect
		out.Hosts, out.Domain, out.Generate, out.Anonymised = previews.HostsOf(m), m.Previews.Domain, m.Previews.Generate, previews.HasAnonymiser(m)
	}
	return out, nil
}

// checkApartFromSource refuses a copy that would take or read something outside of itself, even if the caller may allow that to other systems.
func checkApartFromSource(s *state.State, system string, uses []external.NewUse) error {
	source, _ := describeCopySource(s, system, "") // only a new source can be refused
	if source == nil {
		return nil
	}
	for _, use := range uses {
		if why := previews.WhyNotForCopy(use, previews.Naming{System: system, Domain: source.Domain, Hosts: source.Hosts}, source.System); why != "" {
			return &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("nothing was changed: %s is a copy of %s, and cannot use %s: %s", system, source.System, use, why),
				Hint: "Leave that out or replace it, in an override file that you give with -f."}
		}
	}
	return nil
}

// describePreview returns a plan's note on the expiry of its system, or none.
func describePreview(c state.SetPreview, ttl *time.Duration) []string {
	switch {
	case c.Preview.IsTemporary():
		return []string{fmt.Sprintf("%s is in no backup, and is removed with all its data at %s", c.System, c.Preview.Expires.Format("2006-01-02 15:04 MST"))}
	case c.Was.IsTemporary() && ttl != nil:
		return []string{c.System + " no longer expires"}
	}
	return nil
}
