package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client"
	"github.com/isonomia-mesh/isonomia/node/client/compose"
)

// abortRule has the flags with which up shows the containers' output, and stops them all when one exits.
type abortRule struct {
	onExit, onFailure    bool
	codeFrom             string
	timestamps, noPrefix bool
}

func (a *abortRule) addFlags(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.BoolVar(&a.onExit, "abort-on-container-exit", false, "show the output of the containers, stop all of them when one exits, and exit with its code")
	flags.BoolVar(&a.onFailure, "abort-on-container-failure", false, "the same, but stop the containers only when one exits with an error")
	flags.StringVar(&a.codeFrom, "exit-code-from", "", "exit with the code of this `SERVICE`; implies --abort-on-container-exit")
	flags.BoolVar(&a.timestamps, "timestamps", false, "where the output is shown, show the time of each line")
	flags.BoolVar(&a.noPrefix, "no-log-prefix", false, "where the output is shown, do not show which container a line is from")
	_ = cmd.RegisterFlagCompletionFunc("exit-code-from", cobra.NoFileCompletions)
}

func (a *abortRule) isSet() bool { return a.onExit || a.onFailure || a.codeFrom != "" }

func (a *abortRule) check(cmd *cobra.Command, local compose.Names) error {
	if cmd.Flags().Changed("exit-code-from") && a.codeFrom == "" { // an unset variable must not let a test run pass
		return usagef("name a service", "--exit-code-from is empty")
	}
	if a.codeFrom != "" && len(local.Services) > 0 && local.Services[compose.ServiceName(a.codeFrom)].Service == "" {
		return &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("--exit-code-from names %q, which is no service of the project", a.codeFrom),
			Hint: "name one of " + strings.Join(state.SortedKeys(local.Services), ", ")}
	}
	for _, flag := range []string{"abort-on-container-exit", "abort-on-container-failure", "exit-code-from"} {
		if err := refuseCombination(cmd, flag, "detach", "wait", "no-wait", "no-start", "json"); err != nil {
			return err
		}
	}
	return refuseCombination(cmd, "abort-on-container-exit", "abort-on-container-failure")
}

// followUntilExit shows the output of the deployed containers until one exits, stops the others, and returns the exit code as an error.
func (u *upOperation) followUntilExit(ctx context.Context, logEnds *api.LogCursor) error {
	status, err := u.client.Status(ctx, u.req.System, false)
	if err != nil {
		return err
	}
	services, from := servicesWithContainers(status, u.req.Only), compose.ServiceName(u.abort.codeFrom)
	if u.abort.codeFrom != "" && !slices.Contains(services, from) {
		return usagef("name one of "+strings.Join(services, ", "), "--exit-code-from names %q, which is not among the services that were started", u.abort.codeFrom)
	}
	// Others have waited for the jobs, so their end is no reason to stop.
	awaited := slices.DeleteFunc(presentContainers(status, services), func(in api.Instance) bool { return in.Job && in.Service != from })
	endOutput := u.followOutput(ctx, status, services, logEnds)
	code, err := u.awaitAbort(ctx, awaited)
	if err == nil {
		err = u.stopSilently(ctx, slices.DeleteFunc(slices.Clone(services), func(name string) bool { // as in Docker, dependencies keep running
			return len(u.options.Services) > 0 && name != from && !slices.Contains(compose.ServiceNames(u.options.Services), name)
		}))
	}
	if err = cmp.Or(err, endOutput()); err == nil && u.abort.codeFrom != "" {
		code, err = u.exitCodeOf(ctx, from)
	}
	if err != nil {
		return err
	}
	u.sayf("The containers have stopped. The exit code is %d.", code)
	return exitStatus(code)
}

// awaitAbort returns the code of the first exit that ends the command, or 0 if all containers have exited without one.
func (u *upOperation) awaitAbort(ctx context.Context, containers []api.Instance) (code int, err error) {
	exitTime := func(in api.Instance) time.Time { return cmp.Or(in.LastExit, &api.Exit{}).At }
	slices.SortStableFunc(containers, func(a, b api.Instance) int { return exitTime(a).Compare(exitTime(b)) })
	err = u.workflow().WaitForExits(ctx, u.req.System, containers, func(_ api.Instance, exit api.Exit) bool {
		code = exit.Code
		return u.abort.onFailure && code == 0
	})
	return code, err
}

// stopSilently shows no plan or progress, because the containers' output is still being printed.
func (u *upOperation) stopSilently(ctx context.Context, services []string) error {
	c, req := u.newWorkflowClient(u.client, client.Progress{}), u.followUp(stopKind).req
	req.Services = services
	_, err := c.Apply(ctx, &client.Change{Request: req, Why: u.why})
	return err
}

// exitCodeOf returns the highest exit code among the containers of a service, so that no replica's failure is hidden.
func (u *upOperation) exitCodeOf(ctx context.Context, service string) (code int, err error) {
	status, err := u.client.Status(ctx, u.req.System, false)
	if err != nil {
		return 0, err
	}
	err = u.workflow().WaitForExits(ctx, u.req.System, presentContainers(status, []string{service}), func(_ api.Instance, exit api.Exit) bool {
		code = max(code, exit.Code)
		return true
	})
	return code, err
}

// followOutput prints the containers' lines after a cursor, in the background. end stops that, and prints the lines that were still on their way.
func (u *upOperation) followOutput(ctx context.Context, status api.Status, services []string, after *api.LogCursor) (end func() error) {
	query := api.LogQuery{System: u.req.System, Service: strings.Join(services, ","), Cursor: after, Tail: -1, Brief: true, Containers: true, Follow: true}
	printer := u.newContainerLogPrinter(u.containersOf(status), logsOptions{query: query, timestamps: u.abort.timestamps, noPrefix: u.abort.noPrefix})
	_, endLines := u.followLogs(ctx, query, func(line api.LogLine) error { // if the stream breaks, endLines shows the rest
		if line.Stream == "keeper" {
			return nil
		}
		return printer.add(line)
	})
	return func() error { return errors.Join(endLines(), printer.close()) }
}
