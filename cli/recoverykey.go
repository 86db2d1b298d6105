package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/internal/text/textfile"
	"github.com/isonomia-mesh/isonomia/node/api"
)

const recoveryKeyReplacementWarning = "this replaces the recovery key: the previous key will not open new backups. Keep the previous key until the next backup has been made."

// newRecoveryKeyCommand returns the command isonomia recovery-key, which replaces or confirms the cluster's recovery key.
func newRecoveryKeyCommand(c *console) *cobra.Command {
	var confirm, yes bool
	cmd := &cobra.Command{
		Use:   "recovery-key FILE",
		Short: "Create or confirm the key that decrypts secrets and backups",
		Long: "Make a new recovery key and write it to a new file. Keep the file outside the cluster. The key decrypts the cluster's secrets and backups when all managers are lost:\n" +
			"see isonomia recover. The previous recovery key then decrypts only the backups that already exist.\n\n" +
			"The first node of a cluster writes a recovery key into its data directory, as recovery.key. To keep that key, move it to a safe place, and run this command on your copy with --confirm.",
		Example: "  isonomia recovery-key /media/usb/recovery.key\n  isonomia recovery-key --confirm /media/usb/recovery.key",
		Args:    exactlyOne,
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, args []string) error {
			act, done := makeRecoveryKey, "The recovery key is in %s. Keep it outside of the cluster.\n"
			if confirm {
				act, done = confirmRecoveryKey, "%s is the recovery key of this cluster. Keep it outside of the cluster.\n"
			}
			if _, err := os.Lstat(args[0]); !confirm && err != nil { // a file that exists is refused below
				if err := c.askOrWarn(cmd.Context(), yes, recoveryKeyReplacementWarning, "Replace the recovery key?"); err != nil {
					return err
				}
			}
			if err := act(cmd.Context(), client, args[0]); err != nil {
				return err
			}
			return c.printJSONOrText(map[string]string{"file": args[0]}, fmt.Sprintf(done, args[0]))
		}),
	}
	cmd.Flags().BoolVar(&confirm, "confirm", false, "do not create a key: check that FILE is the current recovery key, and record that you have a copy")
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation at a terminal")
	return cmd
}

func makeRecoveryKey(ctx context.Context, client *api.Client, path string) error {
	if err := checkOutsideDataDirectory(path); err != nil {
		return err
	}
	f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600) // first: creating the new key invalidates the old one
	if err != nil {
		return &api.Error{Code: api.CodeUsage, Message: err.Error()}
	}
	key, err := client.NewRecoveryKey(ctx)
	if err == nil {
		_, err = f.WriteString(key.Text)
		err = errors.Join(err, f.Sync())
	}
	if err = errors.Join(err, f.Close()); err != nil {
		err = warnOfLostKey(err)
		return errors.Join(err, os.Remove(path))
	}
	if err := confirmRecoveryKey(ctx, client, path); err != nil {
		return &api.Error{Code: cmp.Or(api.CodeOf(err), api.CodeFailed), Message: "the new recovery key is in " + path + ", but the cluster has not recorded that it is saved: " + err.Error(),
			Hint: "Keep the file, and run: isonomia recovery-key --confirm " + path}
	}
	return nil
}

// warnOfLostKey completes an error after which the cluster may have a key that was never saved.
func warnOfLostKey(err error) error {
	code := cmp.Or(api.CodeOf(err), api.CodeFailed)
	if refused := code == api.CodeDenied || code == api.CodeConflict || code == api.CodeUsage; refused {
		return err
	}
	return &api.Error{Code: code, Message: err.Error(),
		Hint: "The cluster may now have a recovery key that nobody has. Repeat this command until it succeeds, and then run isonomia backup run."}
}

func confirmRecoveryKey(ctx context.Context, client *api.Client, path string) error {
	text, err := textfile.ReadFile(path, textfile.MaxSetting)
	if err != nil {
		return &api.Error{Code: api.CodeUsage, Message: "read the recovery key: " + err.Error(), Hint: "If the recovery key is lost, create a new one: isonomia recovery-key FILE"}
	}
	if err := checkOutsideDataDirectory(path); err != nil {
		return err
	}
	_, err = client.ConfirmRecoveryKey(ctx, api.ConfirmRecoveryRequest{RecoveryKey: string(text)})
	return err
}

func checkOutsideDataDirectory(path string) error {
	if _, err := os.Stat(filepath.Join(filepath.Dir(path), "journal.state")); err == nil {
		return &api.Error{Code: api.CodeUsage, Message: path + " is in a node's data directory, and would be lost together with that node", Hint: "Keep the recovery key in a place outside the cluster, and give that file instead."}
	}
	return nil
}
