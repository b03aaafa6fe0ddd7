package main

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/starling-mail/starling/internal/admin"
)

func (a *app) reloadCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "reload",
		Short: "Reload the configuration, secrets and certificates",
		Long: `Make the running node read its configuration, secrets and certificates again, as SIGHUP does,
and wait for the result. Other nodes are not reloaded.

The command names the changed keys that need a restart. It exits with 1 if the node refuses the
configuration or a part of it, a certificate, or the cluster's keys. A new secret that its
server does not accept yet is only a warning: the node keeps the old one, and tries the new one later.`,
		Args: noArguments,
		RunE: func(*cobra.Command, []string) error { return a.reload() },
	}
}

func (a *app) reload() error {
	ctx, stop := signalContext(context.Background())
	defer stop()
	server, err := a.dialServer(ctx)
	if err != nil {
		return err
	}
	defer server.Close()
	a.warnIfSilent(ctx, server, silenceWarning)
	result, err := server.Do(ctx, admin.Reload{})
	if err != nil {
		return err
	}

	for _, warning := range result.Warnings {
		fmt.Fprintln(a.stderr, "imapd: warning:", warning)
	}
	if result.Error == "" {
		fmt.Fprintln(a.stdout, "The configuration is reloaded.")
	}
	if len(result.NeedRestart) > 0 {
		fmt.Fprintln(a.stdout, "These changes need a restart:", strings.Join(result.NeedRestart, ", "))
	}
	if result.Error != "" {
		return fmt.Errorf("the reload has failed: %s", result.Error)
	}
	return nil
}
