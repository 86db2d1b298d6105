package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client"
)

const defaultSecretWaitSeconds = 600

// secretWaitOptions are the flags with which a command that sets secrets waits until they are in use.
type secretWaitOptions struct {
	wait    bool
	seconds int
}

func (o *secretWaitOptions) addFlags(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&o.wait, "wait", false, "wait until the services run with the new value; fail if one does not, or if nothing uses the secret")
	cmd.Flags().IntVar(&o.seconds, "wait-timeout", defaultSecretWaitSeconds, "with --wait, fail after this many `SECONDS`")
}

func (o *secretWaitOptions) check(cmd *cobra.Command) error {
	if o.seconds < 1 || o.seconds > int(365*24*time.Hour/time.Second) || !o.wait && cmd.Flags().Changed("wait-timeout") {
		return usagef("for example --wait --wait-timeout 120", "--wait-timeout needs --wait, and a number of seconds from 1")
	}
	return nil
}

// awaitedSecret is what --json prints after --wait.
type awaitedSecret struct {
	api.SecretSet
	client.SecretUse
}

// awaitSecrets returns the outcome for --json, and for people.
func (c *console) awaitSecrets(ctx context.Context, set []api.SecretSet, o secretWaitOptions) (all []awaitedSecret, text string, err error) {
	use, err := c.connected.AwaitSecrets(ctx, set, time.Duration(o.seconds)*time.Second)
	if err != nil {
		return nil, "", err
	}
	var said strings.Builder
	for _, s := range set {
		isOther := func(service string) bool { return !slices.Contains(s.Services, service) }
		one := awaitedSecret{s, client.SecretUse{Running: slices.DeleteFunc(slices.Clone(use.Running), isOther), Idle: slices.DeleteFunc(slices.Clone(use.Idle), isOther), Labels: use.Labels}}
		all = append(all, one)
		said.WriteString(c.describeSecretUse(one))
	}
	return all, said.String(), nil
}

func (c *console) describeSecretUse(s awaitedSecret) string {
	if len(s.Services) == 0 {
		return c.describeSecretSet(s.SecretSet)
	}
	list := func(services []string) string {
		var names []string
		for _, service := range services {
			names = append(names, cmp.Or(s.Labels[service], service))
		}
		return strings.Join(names, ", ")
	}
	text, verb := s.Name+" is changed.", "have restarted with the new value"
	if s.Unchanged {
		text, verb = s.Name+" has that value already.", "run with it"
	}
	if len(s.Running) > 0 {
		text += fmt.Sprintf(" These services %s: %s.", verb, list(s.Running))
	}
	if len(s.Idle) > 0 {
		text += fmt.Sprintf(" These services do not run now, and get it at their next start: %s.", list(s.Idle))
	}
	return c.prepare(text + "\n")
}
