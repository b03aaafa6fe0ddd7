package main

import (
	"fmt"
	"runtime"
	"runtime/debug"

	"github.com/spf13/cobra"

	"github.com/starling-mail/starling/internal/node"
)

// adoptModuleVersion sets node.Version, unless the linker has set it.
func adoptModuleVersion() {
	if info, ok := debug.ReadBuildInfo(); ok && node.Version == "unknown" {
		node.Version = moduleVersion(info)
	}
}

// moduleVersion returns the version that Go has recorded in the program. "go install" sets no other
// one.
func moduleVersion(info *debug.BuildInfo) string {
	if v := info.Main.Version; v != "" && v != "(devel)" {
		return v
	}
	return "unknown"
}

func versionText() string {
	return fmt.Sprintf("imapd %s %s %s/%s", node.Version, runtime.Version(), runtime.GOOS, runtime.GOARCH)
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
