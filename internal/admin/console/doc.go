// Package console serves web pages on which administrators see the cluster, the users and their
// connections, and on which users manage their passwords and devices.
//
// The pages are HTML made by html/template and work without JavaScript. A small script updates the
// live parts of a page. The log records all changes, and those that could do harm need a
// confirmation. A form that the browser sends twice changes nothing the second time.
//
// The console uses the operations of package admin, and has no further access to the store.
//
// Logins are in the store, as a hash of the cookie's secret and of the password's hash. So they
// hold on all nodes, a logout or a new password ends them everywhere, and a backup lets nobody in.
// Signed cookies would need a shared key and a list of ended logins. If the store cannot be
// written, a login holds on one node: administrators need the console when a disk is full.
package console
