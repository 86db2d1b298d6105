package cli

import (
	"fmt"
	"strings"
)

// contextInUse returns the name of the command's login context, or "" if it uses a node directly or is not connected.
func (c *console) contextInUse() string {
	if c.connected == nil || c.connected.Login() == nil {
		return ""
	}
	name := c.connected.Login().Context()
	if dir := c.clientConfig().Node; dir != "" { // add the directory, because the user may have a different context with the same name
		return name + " in " + dir
	}
	return name
}

func (c *console) describeCluster() string {
	if name := c.contextInUse(); name != "" {
		return "context " + name
	}
	return "node " + c.connected.API.Socket()
}

func (c *console) describeClusterAndSystem() string {
	text := c.describeCluster()
	if c.chosenSystem != nil {
		text += ", system " + c.chosenSystem.String()
	}
	return oneLine(strings.ToUpper(text[:1]) + text[1:])
}

func (c *console) prefixClusterAndSystem(question string) string {
	if c.connected == nil {
		return question
	}
	return c.describeClusterAndSystem() + ": " + question
}

// printClusterAndSystem prints the command's cluster and system, as the heading of a plan.
func (c *console) printClusterAndSystem() {
	if c.connected != nil {
		fmt.Fprintln(c.talk(), c.describeClusterAndSystem()+".")
	}
}

// printContext prints the command's context, as the heading of a plan that already names its systems.
func (c *console) printContext() {
	if name := c.contextInUse(); name != "" {
		fmt.Fprintf(c.talk(), "Context %s.\n", oneLine(name))
	}
}
