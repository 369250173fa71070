"""Link state: each node floods the list of its working links, and computes shortest paths."""

from podwire.networks import RoutingProtocol

HELLO_S, DEAD_S, REFRESH_S = 1, 3.5, 10


class LinkState(RoutingProtocol):
    def start(self):
        self.dead_timers = {}  # of each neighbor that is heard
        self.database = {}  # node: its newest advertisement
        self.sequence = int(self.now * 1000)  # higher than before a restart
        self.every(HELLO_S, lambda: self.broadcast("hello"))
        self.every(REFRESH_S, self.advertise)

    def receive(self, neighbor, kind, body):
        if kind == "hello":
            self.hear(neighbor)
        else:
            self.flood(body)

    def hear(self, neighbor):
        timer = self.dead_timers.get(neighbor)
        self.dead_timers[neighbor] = self.after(DEAD_S, lambda: self.lose(neighbor))
        if timer is not None:
            timer.cancel()
            return
        for advertisement in self.database.values():
            self.send(neighbor, "links", advertisement)
        self.advertise()

    def lose(self, neighbor):
        self.log(f"{neighbor} is silent")
        del self.dead_timers[neighbor]
        self.advertise()

    def advertise(self):
        self.sequence += 1
        self.flood({"node": self.name, "sequence": self.sequence, "links": list(self.dead_timers)})

    def flood(self, advertisement):
        known = self.database.get(advertisement["node"])
        if known is None or known["sequence"] < advertisement["sequence"]:
            self.database[advertisement["node"]] = advertisement
            self.broadcast("links", advertisement)
            self.choose_routes()

    def choose_routes(self):
        """Search breadth first, along the links that both ends advertise."""
        links = {node: each["links"] for node, each in self.database.items()}
        next_hops, queue = {self.name: ""}, [self.name]
        for node in queue:
            for other in links.get(node, ()):
                if other not in next_hops and node in links.get(other, ()):
                    next_hops[other] = next_hops[node] or other
                    queue.append(other)
        self.set_routes(next_hops)
