package main

import (
	"github.com/spf13/cobra"

	"github.com/starling-mail/starling/internal/setup/signin"
)

// addClientFlags adds the flags for f. Their help begins with prefix.
func addClientFlags(cmd *cobra.Command, f *signin.ClientOptions, prefix string) {
	s := cmd.Flags()
	s.StringVar(&f.Provider, "provider", "",
		prefix+"`name` of the provider: microsoft, google or openid (default: follows from the other flags)")
	s.StringVar(&f.Tenant, "tenant", "", prefix+"`ID` or domain of the organization at Microsoft")
	s.StringVar(&f.Issuer, "issuer", "", prefix+"`URL` of an OpenID provider; for microsoft and google it replaces their host")
	s.StringVar(&f.ID, "client-id", "", prefix+"`ID` of the application that you have registered at the provider")
	s.StringVar(&f.SecretFile, "client-secret-file", "", prefix+"`file` with the application's secret, if it has one")
	s.StringVar(&f.File, "client-file", "", prefix+"Google's client `file` as downloaded, with ID and secret")
	s.StringArrayVar(&f.Scopes, "scope", nil, prefix+"ask for this `scope` instead of the provider's usual ones (repeatable)")
	cmd.MarkFlagsMutuallyExclusive("client-file", "client-id")
	cmd.MarkFlagsMutuallyExclusive("client-file", "client-secret-file")
}
