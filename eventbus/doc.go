// Package eventbus delivers committed events to listeners, on this node and on others.
//
// The bus is fast but does not remember events. If a listener is too slow, the bus drops its events
// and notifies the listener. The listener then reloads its state from the store. Package durable
// has listeners that miss no event. The listeners of a program that embeds a node have their own
// queues, in internal/events/eventlisteners.
//
// Read bus.go first for publishing, then listener.go for scopes and registrations, and transport.go for
// the contract with the cluster.
//
// The promises of the bus, each with the subtest of eventbustest that shows it:
//
//   - A listener receives events of its own keys only, each once ("OwnKeyOnly", "SeveralKeysOnce",
//     "EveryListener").
//   - A listener registered twice on a key is called once for each event ("RegisteredTwice").
//     Closing a registration twice does no harm ("Unregister").
//   - A listener receives no event from before its registration, and none after the registration
//     was closed ("BeforeAndAfter").
//   - Events without effect are not delivered ("NothingChanged").
//   - A listener that registers first and then loads misses nothing ("RegisterThenLoad").
//   - The publisher and the listeners on its node do not wait for other nodes
//     ("NetworkNotWaitedFor").
//   - A failing or panicking listener harms only itself ("Failing").
//   - A handler may publish events ("PublishFromHandler"). The publisher waits for sync listeners,
//     but not for async ones ("AsyncAndSync").
//   - A listener that is too slow learns that it lost events, and memory stays bounded ("TooSlow").
//   - Each listener receives the events of one publisher in the order of publishing ("Order").
//   - Events of one node reach the listeners on the others, each once and in order, as long as the
//     Transport loses nothing ("EachNode", "ManyNodes"). After a loss the listeners are notified
//     ("LostAll", "LostKeys", "CompareAll").
//   - A local listener handles the events of its own node, and a cluster listener handles all
//     events. A listener for all accounts handles all events but Changes and deliveries. Each event
//     is handled once ("Local", "Cluster", "AllAccounts", "Whole").
//   - A Selective Transport learns which keys have listeners ("TestSelective").
package eventbus
