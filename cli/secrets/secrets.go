// Package secrets implements isonomia secret and isonomia recovery-key. Values come from standard input or a file,
// never from the command line, which other users can see.
package secrets

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/cli/people"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// Console holds the functions of the cli's console that these commands need.
type Console struct {
	people.Console
	Hinted func(text string) string                                      // optional: adds --system to the commands in a text
	Value  func(ctx context.Context, question string) (io.Reader, error) // returns standard input; on a terminal it prompts, without echo
	Flag   func(cmd *cobra.Command, system *string)
	Names  cobra.CompletionFunc
	Warn   func(text string) // may be nil
	// Consent shows a warning, and asks a person unless yes is set. It may be nil.
	Consent func(ctx context.Context, yes bool, warning, question string) error
}

// maxInput limits how many bytes of a value are read. The node has a lower limit, and reports it.
const maxInput = 1 << 20

// Command returns the command isonomia secret.
func Command(c Console) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "secret",
		Short: "Set, list, show and remove passwords and keys for services",
		Long: "Manage secrets, such as passwords and keys, for services. An HCL model refers to a secret as secret.NAME. The cluster stores secrets encrypted.\n" +
			"Only managers, and the nodes that run a service which uses a secret, can read that secret.",
		Example: "  isonomia secret set db-password < password.txt\n  isonomia secret list",
		Args:    c.None,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return &api.Error{Code: api.CodeUsage, Message: "secret needs a subcommand: set, import, list, show, history or remove", Hint: "see isonomia secret --help"}
		},
	}
	cmd.AddCommand(set(c), newImportCommand(c), list(c), show(c), history(c), remove(c))
	return cmd
}

func set(c Console) *cobra.Command {
	req, file := api.SecretRequest{}, ""
	cmd := &cobra.Command{
		Use:   "set NAME",
		Short: "Set the value of a secret, from standard input or a file",
		Long: "Set the value of a secret, from standard input or a file. At a terminal, the command prompts for the value and does not echo it. Services that use the secret are\n" +
			"restarted, as in an upgrade. If the new value does not work, the old instance keeps running, provided that the old and the new instance can run at the same time.",
		Example: "  isonomia secret set db-password < password.txt\n  isonomia secret set tls-key --file server.key --system shop",
		Args:    c.Exact(1), ValidArgsFunction: c.Names,
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			client, err := c.Client()
			if err != nil {
				return err
			}
			req.Name = args[0]
			if req.Value, err = value(cmd.Context(), c, file, req.Name); err != nil {
				return err
			}
			done, err := client.SetSecret(cmd.Context(), req)
			if err != nil {
				return err
			}
			if c.Warn != nil {
				c.Warn(done.Warning)
			}
			return c.Answer(done, func() string { return c.said(done) })
		},
	}
	c.Flag(cmd, &req.System)
	cmd.Flags().StringVar(&file, "file", "", "`FILE` with the value (default: standard input)")
	return cmd
}

func value(ctx context.Context, c Console, file, name string) ([]byte, error) {
	from, err := io.Reader(nil), error(nil)
	if file != "" && file != "-" {
		f, err := os.Open(file)
		if err != nil {
			return nil, &api.Error{Code: api.CodeUsage, Message: err.Error()}
		}
		defer f.Close()
		from = f
	} else if from, err = c.Value(ctx, "Value of "+name+": "); err != nil {
		return nil, err
	}
	return io.ReadAll(io.LimitReader(from, maxInput))
}

func (c Console) hinted(text string) string {
	if c.Hinted == nil {
		return text
	}
	return c.Hinted(text)
}

func (c Console) said(s api.SecretSet) string {
	switch {
	case s.Unchanged:
		return fmt.Sprintf("%s has that value already.\n", s.Name)
	case len(s.Services) == 0 && len(s.Ingresses) > 0:
		return fmt.Sprintf("%s is changed. These ingresses get the new value without a restart: %s.\n", s.Name, strings.Join(s.Ingresses, ", "))
	case len(s.Services) == 0:
		return fmt.Sprintf("%s is set. A model refers to it as secret.%s.\n", s.Name, s.Name)
	}
	return c.hinted(fmt.Sprintf("%s is changed. These services restart: %s. See isonomia status.\n", s.Name, strings.Join(s.Services, ", ")))
}

func list(c Console) *cobra.Command {
	system := ""
	cmd := &cobra.Command{
		Use: "list", Short: "List the secrets of a system, without their values", Example: "  isonomia secret list\n  isonomia secret list --system shop",
		Long: "List the secrets of a system, without their values. The list shows which services use each secret, and which workers could read it. Managers can read all secrets.",
		Args: c.Exact(0), ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, _ []string) error {
			client, err := c.Client()
			if err != nil {
				return err
			}
			all, err := client.Secrets(cmd.Context(), system)
			if err != nil {
				return err
			}
			return c.Answer(all, func() string {
				if len(all) == 0 {
					return c.Empty("There are no secrets.\n")
				}
				var rows [][]string
				for _, s := range all {
					newest := s.Versions[0]
					rows = append(rows, []string{s.Name, fmt.Sprint(s.Version), c.Duration(c.Now().Sub(newest.At)) + " ago", newest.By, strings.Join(append(s.Services, s.Ingresses...), ", "), strings.Join(s.Nodes, ", ")})
				}
				return c.Table([]string{"NAME", "VERSION", "SET", "BY", "SERVICES", "WORKERS THAT CAN READ IT"}, rows)
			})
		},
	}
	c.Flag(cmd, &system)
	return cmd
}

func show(c Console) *cobra.Command {
	req, reveal := api.SecretRequest{}, false
	cmd := &cobra.Command{
		Use:   "show NAME --reveal",
		Short: "Print the value of a secret",
		Long:  "Print the value of a secret exactly as it was set. Each such request is recorded in the audit log: see isonomia audit.",
		Example: "  isonomia secret show db-password --reveal\n" +
			"  isonomia secret show tls-key --reveal --version 2 > old.key",
		Args: c.Exact(1), ValidArgsFunction: c.Names,
		RunE: func(cmd *cobra.Command, args []string) error {
			if !reveal {
				return &api.Error{Code: api.CodeUsage, Message: "the value is shown only with --reveal", Hint: "isonomia secret list and isonomia secret history show everything except the value"}
			}
			client, err := c.Client()
			if err != nil {
				return err
			}
			req.Name = args[0]
			v, err := client.RevealSecret(cmd.Context(), req)
			if err != nil {
				return err
			}
			return c.Answer(v, func() string { return string(v.Value) })
		},
	}
	c.Flag(cmd, &req.System)
	cmd.Flags().BoolVar(&reveal, "reveal", false, "print the value, which everybody who sees your screen can then read")
	cmd.Flags().Uint64Var(&req.Version, "version", 0, "`NUMBER` of the version (default: the newest)")
	return cmd
}

func history(c Console) *cobra.Command {
	system := ""
	cmd := &cobra.Command{
		Use: "history NAME", Short: "Show who set each version of a secret, and when", Example: "  isonomia secret history db-password",
		Args: c.Exact(1), ValidArgsFunction: c.Names,
		RunE: func(cmd *cobra.Command, args []string) error {
			client, err := c.Client()
			if err != nil {
				return err
			}
			all, err := client.Secrets(cmd.Context(), system)
			if err != nil {
				return err
			}
			for _, s := range all {
				if s.Name != args[0] {
					continue
				}
				return c.Answer(s.Versions, func() string {
					var rows [][]string
					for _, v := range s.Versions {
						kept := ""
						if v.Kept {
							kept = "kept"
						}
						rows = append(rows, []string{fmt.Sprint(v.Version), v.At.Local().Format(time.DateTime), v.By, kept})
					}
					return c.Table([]string{"VERSION", "SET", "BY", "VALUE"}, rows)
				})
			}
			return &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("there is no secret %q", args[0]), Hint: "see isonomia secret list"}
		},
	}
	c.Flag(cmd, &system)
	return cmd
}

func remove(c Console) *cobra.Command {
	system := ""
	cmd := &cobra.Command{
		Use: "remove NAME", Short: "Remove a secret that no service uses", Example: "  isonomia secret remove db-password",
		Args: c.Exact(1), ValidArgsFunction: c.Names,
		RunE: func(cmd *cobra.Command, args []string) error {
			client, err := c.Client()
			if err != nil {
				return err
			}
			if err := client.RemoveSecret(cmd.Context(), system, args[0]); err != nil {
				return err
			}
			return c.Answer(map[string]string{"name": args[0]}, func() string { return fmt.Sprintf("%s is removed.\n", args[0]) })
		},
	}
	c.Flag(cmd, &system)
	return cmd
}
