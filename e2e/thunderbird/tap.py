"""A tap between Thunderbird and its node, which can delay a command while the mailbox changes."""
import re
import socket
import threading


class Tap:
    """Forwards all data between Thunderbird and a node. Before each command it calls before(folder, command) in the thread of
    the connection, with the selected folder. This relies on Thunderbird's habit of sending one whole command at a time."""

    def __init__(self, host, port):
        self.node, self.before = (host, port), lambda folder, command: None
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port = self.listener.getsockname()[1]
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        while True:
            client = self.listener.accept()[0]
            server = socket.create_connection(self.node)
            for s in client, server:
                s.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            threading.Thread(target=self.commands, args=(client, server), daemon=True).start()
            threading.Thread(target=self.responses, args=(server, client), daemon=True).start()

    def commands(self, client, server):
        folder = None
        while data := receive(client):
            command = data.decode("latin-1")
            if selected := re.search(r'select "(.*?)"', command, re.IGNORECASE):
                folder = selected[1]
            self.before(folder, command)
            server.sendall(data)
        server.close()

    def responses(self, server, client):
        while data := receive(server):
            client.sendall(data)
        client.close()


def receive(s):
    """Returns the next data, or nothing if the connection is closed."""
    try:
        return s.recv(1 << 16)
    except OSError:
        return b""
