// A peer of a Weave mesh made with upstream's own library, for interop tests.
//
// It gossips on the channel "words", whose state is a set of words.  Commands come from standard
// input, one a line; what happens goes to standard output:
//
//	add WORD            gossip a new word          got WORD
//	broadcast WORD      to all peers               broadcast SENDER WORD
//	unicast PEER WORD   to one peer                unicast SENDER WORD
//	status              the router's own status    status JSON
package main

import (
	"bufio"
	"encoding/json"
	"flag"
	"fmt"
	"io/ioutil"
	"log"
	"os"
	"sort"
	"strings"
	"sync"

	"github.com/weaveworks/mesh"
)

type words map[string]bool

func (w words) Encode() [][]byte {
	all := []string{}
	for word := range w {
		all = append(all, word)
	}
	sort.Strings(all)
	return [][]byte{[]byte(strings.Join(all, " "))}
}

func (w words) Merge(other mesh.GossipData) mesh.GossipData {
	merged := words{}
	for word := range w {
		merged[word] = true
	}
	for word := range other.(words) {
		merged[word] = true
	}
	return merged
}

type channel struct {
	sync.Mutex
	known words
	out   sync.Mutex
}

func (c *channel) say(format string, values ...interface{}) {
	c.out.Lock()
	defer c.out.Unlock()
	fmt.Printf(format+"\n", values...)
}

func (c *channel) take(data []byte) words {
	c.Lock()
	defer c.Unlock()
	news := words{}
	for _, word := range strings.Fields(string(data)) {
		if !c.known[word] {
			c.known[word], news[word] = true, true
		}
	}
	return news
}

func (c *channel) Gossip() mesh.GossipData {
	c.Lock()
	defer c.Unlock()
	return c.known.Merge(words{})
}

func (c *channel) OnGossip(data []byte) (mesh.GossipData, error) {
	news := c.take(data)
	for word := range news {
		c.say("got %s", word)
	}
	if len(news) == 0 {
		return nil, nil
	}
	return news, nil
}

func (c *channel) OnGossipBroadcast(sender mesh.PeerName, data []byte) (mesh.GossipData, error) {
	c.say("broadcast %s %s", sender, data)
	c.take(data)
	return words{string(data): true}, nil
}

func (c *channel) OnGossipUnicast(sender mesh.PeerName, data []byte) error {
	c.say("unicast %s %s", sender, data)
	return nil
}

func main() {
	host := flag.String("host", "127.0.0.1", "address to listen at")
	port := flag.Int("port", mesh.Port, "port to listen at")
	name := flag.String("name", "", "peer name")
	password := flag.String("password", "", "password")
	peers := flag.String("peers", "", "peers to connect to, with commas")
	discovery := flag.Bool("discovery", true, "connect to peers of peers")
	flag.Parse()

	peer, err := mesh.PeerNameFromString(*name)
	if err != nil {
		log.Fatal(err)
	}
	config := mesh.Config{
		Host: *host, Port: *port, ConnLimit: 64,
		ProtocolMinVersion: mesh.ProtocolMinVersion, PeerDiscovery: *discovery,
	}
	if *password != "" {
		config.Password = []byte(*password)
	}
	logger := log.New(ioutil.Discard, "", 0)
	if os.Getenv("MESH_LOG") != "" {
		logger = log.New(os.Stderr, "", log.Lmicroseconds)
	}
	router, err := mesh.NewRouter(config, peer, "go", mesh.NullOverlay{}, logger)
	if err != nil {
		log.Fatal(err)
	}
	words_ := &channel{known: words{}}
	gossip, err := router.NewGossip("words", words_)
	if err != nil {
		log.Fatal(err)
	}
	router.Start()
	if *peers != "" {
		router.ConnectionMaker.InitiateConnections(strings.Split(*peers, ","), true)
	}
	words_.say("ready")

	lines := bufio.NewScanner(os.Stdin)
	for lines.Scan() {
		command := strings.Fields(lines.Text())
		switch command[0] {
		case "add":
			words_.take([]byte(command[1]))
			gossip.GossipBroadcast(words{command[1]: true})
		case "broadcast":
			gossip.GossipBroadcast(words{command[1]: true})
		case "unicast":
			peer, err := mesh.PeerNameFromString(command[1])
			if err == nil {
				err = gossip.GossipUnicast(peer, []byte(command[2]))
			}
			if err != nil {
				words_.say("error %s", err)
			}
		case "status":
			status, _ := json.Marshal(mesh.NewStatus(router))
			words_.say("status %s", status)
		}
	}
}
