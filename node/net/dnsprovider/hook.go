package dnsprovider

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/libdns/libdns"

	"github.com/isonomia-mesh/isonomia/activate/runner"
	"github.com/isonomia-mesh/isonomia/model/certs"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/monitor/notify"
)

// The subcommands of a DNS hook. For ACME challenges, a hook is called like the program of lego's "exec" provider.
const (
	hookPresent = "present" // the hook is called as: present NAME TEXT
	hookCleanUp = "cleanup" // the hook is called as: cleanup NAME TEXT
	hookList    = "list"    // the hook is called as: list NAME
	hookAdd     = "add"     // the hook is called as: add NAME TYPE VALUE TTL
	hookDelete  = "delete"  // the hook is called as: delete NAME TYPE VALUE
)

const hookTimeout = 2 * time.Minute

type hookBackend struct {
	errorPrefix string
	command     runner.Command
	name        string // with a final dot
}

// ErrHookUser means that the hook's Unix user does not exist on this node, or is not allowed. The hook may work on another leader.
var ErrHookUser = errors.New("the DNS hook cannot run")

func newHook(cfg Config, p state.DNSProvider, secrets map[string][]byte, name string) (*hookBackend, error) {
	set, err := certs.DNSHookFor(cfg.State, cfg.System, p.Hook, p.Env)
	if err != nil {
		return nil, err
	}
	node := cfg.State.NodeName(cfg.Node)
	user, err := notify.CommandUser(set.User, cfg.AllowRoot)
	if err != nil {
		return nil, fmt.Errorf("%w on %s: %w", ErrHookUser, node, err)
	}
	h := &hookBackend{errorPrefix: fmt.Sprintf("the DNS hook %s failed on %s", p.Hook, node), name: name + ".",
		command: runner.Command{Program: set.Command[0], Args: set.Command[1:], User: user, Timeout: hookTimeout}}
	for variable, text := range p.Env {
		h.command.Env = append(h.command.Env, variable+"="+state.FillSecrets(text, secrets))
	}
	return h, nil
}

func (h *hookBackend) run(ctx context.Context, verb string, more ...string) (output string, err error) {
	cmd := h.command
	cmd.Args = slices.Concat(cmd.Args, []string{verb, h.name}, more)
	if verb == hookList {
		output, err = runner.Output(ctx, cmd)
	} else {
		err = runner.Run(ctx, cmd)
	}
	if failed, ok := errors.AsType[*runner.Error](err); ok && failed.Stderr != "" {
		return "", &Error{text: fmt.Sprintf("%s: %v; isonomia events has its output", h.errorPrefix, failed.Err), Output: failed.Stderr}
	} else if err != nil {
		return "", fmt.Errorf("%s: %w", h.errorPrefix, err)
	}
	return output, nil
}

func (h *hookBackend) lookUp(ctx context.Context) (zone string, records []libdns.RR, err error) {
	output, err := h.run(ctx, hookList)
	if err != nil {
		return "", nil, err
	}
	if records, err = parseHookListOutput(output); err != nil {
		return "", nil, &Error{text: fmt.Sprintf("%s: %v; isonomia events has its output", h.errorPrefix, err), Output: output}
	}
	return "", records, nil
}

// parseHookListOutput parses the output of a hook's list command: one IP address or CNAME target per line, as dig +short prints them.
func parseHookListOutput(output string) (records []libdns.RR, err error) {
	for line := range strings.Lines(output) {
		value := strings.TrimSpace(line)
		switch ip, err := netip.ParseAddr(value); {
		case value == "":
		case err == nil && ip.Zone() == "":
			records = append(records, libdns.Address{IP: ip}.RR())
		case strings.HasSuffix(value, ".") && isValidHostName(value):
			return []libdns.RR{{Type: typeCNAME, Data: value}}, nil // any further lines are the addresses of the CNAME's target
		default:
			return nil, errors.New("a line of the hook's output is neither an IP address nor a name with a final dot")
		}
	}
	return records, nil
}

func isValidHostName(text string) bool {
	_, err := config.CanonicalHost(text)
	return err == nil
}

func (h *hookBackend) AppendRecords(ctx context.Context, _ string, records []libdns.Record) ([]libdns.Record, error) {
	return h.writeRecords(ctx, records, hookPresent, func(r libdns.RR) []string {
		return []string{hookAdd, r.Type, r.Data, strconv.Itoa(int(r.TTL / time.Second))}
	})
}

func (h *hookBackend) DeleteRecords(ctx context.Context, _ string, records []libdns.Record) ([]libdns.Record, error) {
	return h.writeRecords(ctx, records, hookCleanUp, func(r libdns.RR) []string { return []string{hookDelete, r.Type, r.Data} })
}

func (h *hookBackend) writeRecords(ctx context.Context, records []libdns.Record, textVerb string, call func(libdns.RR) []string) ([]libdns.Record, error) {
	for _, record := range records {
		args := call(record.RR())
		if text, is := record.(libdns.TXT); is {
			args = []string{textVerb, text.Text}
		}
		if _, err := h.run(ctx, args[0], args[1:]...); err != nil {
			return nil, err
		}
	}
	return records, nil
}

// setTTL does nothing, because a hook does not report TTLs.
func (*hookBackend) setTTL(context.Context, string, []libdns.Record) error { return nil }

// restoredCNAMETTL is the TTL of a CNAME that is put back after a failed replacement. The provider may have refused the configured TTL.
const restoredCNAMETTL = time.Hour

// replaceAlias deletes the CNAME and then adds an address. It ignores cancellation, so that a leader change cannot leave the name without records.
func (h *hookBackend) replaceAlias(ctx context.Context, zone string, alias, addresses []libdns.Record) error {
	ctx = context.WithoutCancel(ctx)
	if _, err := h.DeleteRecords(ctx, zone, alias); err != nil {
		return err
	}
	_, refused := h.AppendRecords(ctx, zone, addresses[:1]) // one address is enough here; the caller's next update adds the others
	if refused == nil {
		return nil
	}
	former := alias[0].RR()
	former.TTL = restoredCNAMETTL
	if _, err := h.AppendRecords(ctx, zone, []libdns.Record{former}); err != nil {
		return fmt.Errorf("%w; the host's previous CNAME record, which pointed to %s, could not be put back", refused, former.Data)
	}
	return refused
}
