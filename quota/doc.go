// Package quota parses and formats quotas: sizes in configurations and on terminals, the name of an
// account's quota root, and the resources of RFC 9208 in their units. The stores count the usage
// (mailstore.Quotas); Recount lets them recount many accounts.
package quota
