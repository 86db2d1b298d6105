package secrets

import (
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client/compose"
)

func newImportCommand(c Console) *cobra.Command {
	var req api.SecretsRequest
	cmd := &cobra.Command{
		Use:   "import [FILE]",
		Short: "Set many secrets at once, from an env file",
		Long: "Set a secret for each NAME=VALUE of an env file, or of standard input. The file is read as Compose reads .env, but without the\n" +
			"variables of your shell. Empty values are skipped, and secrets that the file does not list are kept.\n" +
			"If the file has a mistake, no secret is set. A service that uses several changed secrets restarts only once.",
		Example: "  isonomia secret import .env\n  sops -d prod.env | isonomia secret import --system shop",
		Args: func(cmd *cobra.Command, args []string) error {
			return c.Exact(min(len(args), 1))(cmd, args)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			text, err := readEnvFile(cmd.InOrStdin(), args)
			if err == nil {
				req.Values, err = c.parseSecretValues(text)
			}
			if err != nil {
				return &api.Error{Code: api.CodeUsage, Message: "no secret was set: " + err.Error()}
			}
			client, err := c.Client()
			if err != nil {
				return err
			}
			done, err := client.SetSecrets(cmd.Context(), req)
			if err != nil {
				return err
			}
			return c.Answer(done, func() (text string) {
				for _, s := range done {
					text += c.said(s)
				}
				return text
			})
		},
	}
	c.Flag(cmd, &req.System)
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
	text, err := io.ReadAll(io.LimitReader(from, maxInput+1))
	if len(text) > maxInput {
		return nil, fmt.Errorf("the file is larger than %d MiB", maxInput>>20)
	}
	return text, err
}

func (c Console) parseSecretValues(text []byte) (map[string][]byte, error) {
	env, err := compose.ParseSecrets(text)
	if err != nil {
		return nil, err
	}
	values := map[string][]byte{}
	for _, name := range state.SortedKeys(env) {
		if env[name] != "" {
			values[name] = []byte(env[name])
		} else if c.Note != nil {
			c.Note(name + " is empty, and is left out of the import")
		}
	}
	if len(values) == 0 {
		return nil, errors.New("the file has no line of the form NAME=VALUE")
	}
	return values, nil
}
