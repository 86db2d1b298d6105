package certificates

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"github.com/isonomia-mesh/isonomia/activate/runner"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/internal/monitor/notify"
)

// A hook is called as lego calls the program of its provider "exec": VERB RECORD VALUE.
const (
	hookPresent = "present"
	hookCleanUp = "cleanup"
)

const (
	hookTimeout     = 2 * time.Minute
	defaultHookWait = 5 * time.Minute
	maxHookWait     = time.Hour
)

func txtRecord(host string) string { return "_acme-challenge." + strings.TrimPrefix(host, "*.") + "." }

// presentDNS is presentHTTP for DNS-01. A firewall may hide the name servers from the cluster, so the CA is told in the end anyway.
func (j *job) presentDNS(ctx context.Context, ch acme.Challenge) (doubt string, err error) {
	by, record, value := j.Need.Ingress.TLS, txtRecord(j.host), ch.DNS01KeyAuthorization()
	written := j.Have.Challenge.Answer == value && j.propagated(ctx, record, value)
	if err := j.announce(ctx, state.ACMEChallenge{Record: record, Answer: value, Hook: by.DNSHook, Env: by.DNSEnv}); err != nil || written {
		return "", err
	}
	if err := j.runHook(ctx, hookPresent); err != nil {
		return "", err
	}
	patience := j.s.Cluster.Issuers.Settings.Hooks[by.DNSHook].Wait
	pauses := wait.Backoff{First: 250 * time.Millisecond, Most: 10 * time.Second}
	for end := time.Now().Add(patience); !j.propagated(ctx, record, value); wait.For(ctx, pauses.Next()) {
		if ctx.Err() != nil || time.Now().After(end) {
			return fmt.Sprintf("the TXT record %s did not show within %v", record, patience), ctx.Err()
		}
	}
	return "", nil
}

// hookCommand also returns the secrets in the command's environment.
func (j *job) hookCommand(name string, env map[string]string) (cmd runner.Command, values map[string][]byte, err error) {
	hook, err := plan.DNSHookFor(j.s, j.Have.System, name, env)
	if err != nil {
		return cmd, nil, as(plan.SetbackInput, err)
	}
	user, err := notify.CommandUser(hook.User, j.cfg.AllowRoot)
	if err != nil {
		return cmd, nil, fmt.Errorf("the DNS hook %s on %s: %w", name, j.s.NodeName(j.cfg.Node), err)
	}
	cmd, values = runner.Command{Program: hook.Command[0], Args: slices.Clone(hook.Command[1:]), User: user, Timeout: hookTimeout}, map[string][]byte{}
	for variable, text := range env {
		for _, secret := range state.SecretsIn(text) {
			if values[secret], err = j.secret(secret); err != nil {
				return cmd, nil, err
			}
		}
		cmd.Env = append(cmd.Env, variable+"="+state.FillSecrets(text, values))
	}
	return cmd, values, nil
}

// runHook keeps the hook's output out of its error, which every node can read in State.
func (j *job) runHook(ctx context.Context, verb string) error {
	ch := j.Have.Challenge
	cmd, values, err := j.hookCommand(ch.Hook, ch.Env)
	if err != nil {
		return err
	}
	cmd.Args = append(cmd.Args, verb, ch.Record, ch.Answer)
	if err = runner.Run(ctx, cmd); err == nil {
		return nil
	}
	if failed, ok := errors.AsType[*runner.Error](err); ok && failed.Stderr != "" {
		j.emitf(api.EventCertificateFailed, "the DNS hook %s wrote: %s", ch.Hook, health.PlainText(redact(failed.Stderr, values), state.MaxOutput))
		err = fmt.Errorf("%w; isonomia events has its output", failed.Err)
	}
	return fmt.Errorf("the DNS hook %s failed on %s: %w", ch.Hook, j.s.NodeName(j.cfg.Node), err)
}

func redact(text string, values map[string][]byte) string {
	for name, value := range values {
		for word := range strings.FieldsSeq(string(value)) {
			for _, form := range state.TextForms(word) {
				text = strings.ReplaceAll(text, form, "[secret "+name+"]")
			}
		}
	}
	return text
}
