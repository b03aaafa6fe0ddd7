package main

import (
	"fmt"
	"runtime"

	"github.com/spf13/cobra"

	"github.com/starling-mail/starling/internal/node"
)

func versionText() string {
	return fmt.Sprintf("imapd %s %s %s/%s", node.ProgramVersion(), runtime.Version(), runtime.GOOS, runtime.GOARCH)
}

func (a *app) versionCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "version",
		Short: "Print the version",
		Args:  noArguments,
		RunE: func(*cobra.Command, []string) error {
			return a.printf("%s\n", versionText())
		},
	}
}
