package cli

import (
	"context"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// awayFrom has a login talk to another manager than the node that is about to go. Call gone afterwards, so that the login
// trusts that node no longer, and knows the new CA.
func (c *console) awayFrom(ctx context.Context, node string) (gone func(), err error) {
	l := c.connected.Login()
	if l == nil {
		return func() {}, nil
	}
	asked, err := c.connected.API.Version(ctx)
	if err == nil && (asked.Node == node || asked.ID == node) {
		l.Avoid(ctx, asked.ID)
	}
	return func() { _ = l.Refresh(ctx, nil) }, err // otherwise the next command learns it
}

// lostManager reports whether err may be due to the loss of the command's first manager, and another one answers.
func (c *console) lostManager(ctx context.Context, err error) bool {
	l := c.connected.Login()
	if err == nil || l == nil || l.Connections() == 0 || ctx.Err() != nil || api.CodeOf(err) == api.CodeAborted {
		return false
	}
	_, err = c.connected.API.Version(ctx)
	return err == nil && l.Connections() > 1
}
