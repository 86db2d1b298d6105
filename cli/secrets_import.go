package cli

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client/compose"
)

func newSecretImportCommand(c *console) *cobra.Command {
	var req api.SecretsRequest
	var waiting secretWaitOptions
	cmd := &cobra.Command{
		Use:   "import [FILE]",
		Short: "Set many secrets at once, from an env file",
		Long: "Set a secret for each NAME=VALUE of an env file, or of standard input. The file is read as Compose reads .env, but without the\n" +
			"variables of your shell. Empty values are skipped, and secrets that the file does not list are kept.\n" +
			"If the file has a mistake, no secret is set. A service that uses several changed secrets restarts only once.",
		Example: "  isonomia secret import .env\n  sops -d prod.env | isonomia secret import --system shop",
		Args:    oneOrNone,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := waiting.check(cmd); err != nil {
				return err
			}
			text, err := readEnvFile(cmd.InOrStdin(), args)
			if err == nil {
				req.Values, err = c.parseSecretValues(text)
			}
			if err != nil {
				return &api.Error{Code: api.CodeUsage, Message: "no secret was set: " + err.Error()}
			}
			client, err := c.client()
			if err != nil {
				return err
			}
			done, err := client.SetSecrets(cmd.Context(), req)
			if err != nil {
				return err
			}
			if waiting.wait {
				awaited, text, err := c.awaitSecrets(cmd.Context(), done, waiting)
				if err != nil {
					return err
				}
				return c.printJSONOrText(awaited, text)
			}
			var said strings.Builder
			for _, s := range done {
				said.WriteString(c.describeSecretSet(s))
			}
			return c.printJSONOrText(done, said.String())
		},
	}
	systemFlag(cmd, &req.System)
	waiting.addFlags(cmd)
	return cmd
}

func readEnvFile(from io.Reader, args []string) ([]byte, error) {
	if len(args) > 0 && args[0] != "-" {
		f, err := os.Open(args[0])
		if err != nil {
			return nil, err
		}
		defer f.Close()
		from = f
	}
	text, err := io.ReadAll(io.LimitReader(from, maxSecretInput+1))
	if len(text) > maxSecretInput {
		return nil, fmt.Errorf("the file is larger than %d MiB", maxSecretInput>>20)
	}
	return text, err
}

func (c *console) parseSecretValues(text []byte) (map[string][]byte, error) {
	env, err := compose.ParseSecrets(text)
	if err != nil {
		return nil, err
	}
	values := map[string][]byte{}
	for _, name := range state.SortedKeys(env) {
		if env[name] != "" {
			values[name] = []byte(env[name])
		} else {
			c.note(name + " is empty, and is left out of the import")
		}
	}
	if len(values) == 0 {
		return nil, errors.New("the file has no line of the form NAME=VALUE")
	}
	return values, nil
}
