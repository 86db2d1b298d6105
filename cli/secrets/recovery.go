package secrets

import (
	"errors"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// RecoveryKey returns the command isonomia recovery-key, which replaces the cluster's recovery key.
func RecoveryKey(c Console) *cobra.Command {
	return &cobra.Command{
		Use:   "recovery-key FILE",
		Short: "Make a new key that decrypts secrets when no manager is left",
		Long: "Make a new recovery key and write it to a new file. Keep the file outside the cluster. The key decrypts the cluster's secrets when all managers are lost:\n" +
			"see isonomia recover. The previous recovery key stops working.\n\n" +
			"The first node of a cluster writes one into its data directory, as recovery.key. You need this command only if that key was lost, or seen by others.",
		Example: "  isonomia recovery-key /media/usb/recovery.key",
		Args:    c.Exact(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			client, err := c.Client()
			if err != nil {
				return err
			}
			f, err := os.OpenFile(args[0], os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600) // first: creating the new key invalidates the old one
			if err != nil {
				return &api.Error{Code: api.CodeUsage, Message: err.Error()}
			}
			key, err := client.NewRecoveryKey(cmd.Context())
			if err == nil {
				_, err = f.WriteString(key.Text)
				err = errors.Join(err, f.Sync())
			}
			if err = errors.Join(err, f.Close()); err != nil {
				return errors.Join(err, os.Remove(args[0]))
			}
			return c.Answer(map[string]string{"file": args[0]}, func() string {
				return fmt.Sprintf("The recovery key is in %s. Keep it outside of the cluster.\n", args[0])
			})
		},
	}
}
