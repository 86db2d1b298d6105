package cli

import (
	"fmt"
	"strings"
)

// contextInUse returns "" if the command talks to one node, or to none.
func (c *console) contextInUse() string {
	if c.connected == nil || c.connected.Login() == nil {
		return ""
	}
	name := c.connected.Login().Context()
	if dir := c.clientConfig().Node; dir != "" { // the user's own context of that name may be another
		return name + " in " + dir
	}
	return name
}

// cluster says where the requests of a connected command go.
func (c *console) cluster() string {
	if name := c.contextInUse(); name != "" {
		return "context " + name
	}
	return "node " + c.connected.API.Socket()
}

// target names what a connected command works on, as in "Context prod, system shop".
func (c *console) target() string {
	text := c.cluster()
	if c.chosenSystem != nil {
		text += ", system " + c.chosenSystem.String()
	}
	return oneLine(strings.ToUpper(text[:1]) + text[1:])
}

// targeted puts the target before a question.
func (c *console) targeted(question string) string {
	if c.connected == nil {
		return question
	}
	return c.target() + ": " + question
}

// sayTarget heads a plan.
func (c *console) sayTarget() {
	if c.connected != nil {
		fmt.Fprintln(c.talk(), c.target()+".")
	}
}

// sayContext heads a plan that names its systems itself.
func (c *console) sayContext() {
	if name := c.contextInUse(); name != "" {
		fmt.Fprintf(c.talk(), "Context %s.\n", oneLine(name))
	}
}
