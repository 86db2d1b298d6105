package change

import (
	"context"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/previews"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/parsed"
)

// checkNetworkOfCopy refuses a model with which a copy would have a way out.
func checkNetworkOfCopy(s *state.State, system string, m *config.Model, source state.Source) error {
	if diags := previews.CheckNetwork(s, system, m); diags.HasErrors() {
		return InvalidModel(diags, source)
	}
	return nil
}

// changesOutgoing reports whether a deploy gives a copy the internet, or takes it.
func (u change) changesOutgoing() bool { return u.terms.Preview.Outgoing != u.terms.Was.Outgoing }

// outgoingInputs are the parts of State that decide whether copies may reach the internet. Most log entries change neither.
type outgoingInputs struct {
	intents  state.Table[state.Intent]
	previews state.Table[state.Preview]
}

// withdrawOutgoing takes the internet from the copies whose source no longer allows it, and reports whether that is complete.
func (n *Previews) withdrawOutgoing(ctx context.Context, s *state.State, checked *outgoingInputs) (isComplete bool) {
	inputs := outgoingInputs{s.Intents, s.Previews}
	if inputs == *checked {
		return true
	}
	isComplete = true
	for _, c := range previews.WithdrawOutgoing(parsed.Model, s) {
		if err := n.Deployer.storePreviewTerms(ctx, c); err != nil && ctx.Err() == nil {
			isComplete = false
			n.Log.Info("a copy still reaches the internet, which its source no longer allows", "system", c.System, "err", err)
		}
	}
	if isComplete {
		*checked = inputs
	}
	return isComplete
}
