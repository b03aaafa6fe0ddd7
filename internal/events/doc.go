// Package events groups the packages that report events to others: durable groups, webhooks, push
// notifications and watches.
package events
