//go:build !linux

package cli

import "github.com/spf13/cobra"

func nodeHelpers(*console) []*cobra.Command { return nil }
