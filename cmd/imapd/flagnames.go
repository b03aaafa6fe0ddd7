package main

import (
	"cmp"

	"github.com/spf13/pflag"
)

// renamedFlags has the present names of flags that released versions spell differently in some commands.
var renamedFlags = map[string]string{
	"ca":          "upstream-ca",
	"ca-file":     "upstream-ca",
	"server-name": "upstream-name",
	"tls-name":    "upstream-name",
	"plaintext":   "upstream-plaintext",
	"jobs":        "parallel",
	"folder":      "mailbox",
}

// presentFlagName is a normalization function for pflag. With it, a command accepts the released names of
// its flags too, and its help shows the present ones.
func presentFlagName(_ *pflag.FlagSet, name string) pflag.NormalizedName {
	return pflag.NormalizedName(cmp.Or(renamedFlags[name], name))
}
