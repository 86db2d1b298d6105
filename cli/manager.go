package cli

import (
	"context"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// switchManagerAwayFrom connects the user's login to a manager other than node, which is about to be removed. Call gone after the removal, so that
// the login stops trusting that node and learns the new CA.
func (c *console) switchManagerAwayFrom(ctx context.Context, node string) (gone func(), err error) {
	l := c.connected.Login()
	if l == nil {
		return func() {}, nil
	}
	asked, err := c.connected.API.Version(ctx)
	if err == nil && (asked.Node == node || asked.ID == node) {
		l.Avoid(ctx, asked.ID)
	}
	return func() { _ = l.Refresh(ctx, nil) }, err // if Refresh fails, the next command refreshes the login
}

// hasSwitchedManager reports whether err may come from losing the manager that the command first used, and another manager now answers.
func (c *console) hasSwitchedManager(ctx context.Context, err error) bool {
	l := c.connected.Login()
	if err == nil || l == nil || l.Connections() == 0 || ctx.Err() != nil || api.CodeOf(err) == api.CodeAborted {
		return false
	}
	_, err = c.connected.API.Version(ctx)
	return err == nil && l.Connections() > 1
}
