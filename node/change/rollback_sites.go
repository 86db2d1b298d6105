package change

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// checkNoSiteReopened refuses a rollback that may publish more than Traefik's labels meant, as release cb9a0d2 did. A rollback uses the stored
// translation, which does not say which ingresses came from labels. So every ingress counts if the stored project names a router.
func (n *Deployer) checkNoSiteReopened(ctx context.Context, s *state.State, u *change) error {
	target, _ := s.Intent(u.plan.System, u.draft.Target)
	opened := slices.IndexFunc(u.plan.IngressChanges, func(c state.IngressChange) bool { return c.Action != state.IngressRemove })
	if u.draft.Kind != state.KindRollback || opened < 0 || !query.HasOldLabelRules(target.Source) {
		return nil
	}
	stored, err := n.Project(ctx, api.ProjectRequest{System: u.plan.System, Generation: target.Last})
	if err != nil {
		return err
	}
	text, _ := json.Marshal(stored.Project) // plain data always encodes
	if !bytes.Contains(bytes.ToLower(text), []byte("traefik.http.routers.")) {
		return nil
	}
	return &api.Error{Code: api.CodeConflict,
		Message: fmt.Sprintf("generation %d may publish more of %s than its Traefik labels allow, because an older release translated them", target.Last, u.plan.IngressChanges[opened].Name),
		Hint:    fmt.Sprintf("Deploy that generation's files with isonomia up instead. To get them: isonomia config show --generation %d", target.Last)}
}
