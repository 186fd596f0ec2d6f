"""Leasequeries that scapy builds, and answers that it reads.

Client 7 has ADDRESS and PREFIX; there are 30, and 8 is on two links."""
import ipaddress, socket, ssl, struct, subprocess, sys, time

from scapy.layers.dhcp6 import (DHCP6, DUID_LL, DHCP6OptClientId, DHCP6OptIAAddress, DHCP6OptOptReq, DHCP6OptRemoteID,
                                DHCP6OptUnknown, DHCP6_Reply, DHCP6_RelayForward, DHCP6OptRelayMsg)

CHECKS, ADDRESS, PREFIX, CERTIFICATES, PROGRAM = sys.argv[1:]
OWN, SERVER, LINK = "2001:db8:1::9", ("2001:db8:1::b", 547), "2001:db8:2::1"
LEASEQUERY, REPLY, DONE, DATA, ACTIVE, START_TLS = 14, 15, 16, 17, 22, 23
ME = DHCP6OptClientId(duid=DUID_LL(lladdr="02:00:00:00:ff:ff"))
SEVEN = DHCP6OptClientId(duid=DUID_LL(lladdr="02:00:00:00:00:07"))
ROAMER = DHCP6OptClientId(duid=DUID_LL(lladdr="02:00:00:00:00:08"))


def raw(code, data):
    return DHCP6OptUnknown(optcode=code, data=data)


def query(kind, inside=b"", link="::", msgtype=LEASEQUERY, sender=ME):
    head = bytes([kind]) + ipaddress.ip_address(link).packed
    return bytes(DHCP6(msgtype=msgtype, trid=77)) + bytes(sender) + bytes(raw(44, head + bytes(inside)))


def options(octets):
    """The options by their codes. Scapy reads those that it knows."""
    found = {}
    while octets:
        code, length = struct.unpack("!HH", octets[:4])
        found[code], octets = DHCP6_Reply(bytes(4) + octets[:4 + length]).payload, octets[4 + length:]
    return found


def data(option):
    return bytes(option)[4:4 + option.optlen]


def leases(message):
    found = options(message[4:])
    inside = options(data(found[45])) if 45 in found else {}
    return [inside[5].addr, inside[26].prefix] if inside else None


def status(message):
    found = options(message[4:])
    return found[13].statuscode if 13 in found else 0


def single(message, source=OWN, wait=10):
    with socket.socket(socket.AF_INET6, socket.SOCK_DGRAM) as udp:
        udp.bind((source, 546))
        udp.settimeout(wait)
        udp.sendto(message, SERVER)
        try:
            return udp.recv(2048)
        except TimeoutError:
            return None


def connect(source=OWN):
    return socket.create_connection(SERVER, 10, (source, 0))


def send(tcp, message):
    tcp.sendall(struct.pack("!H", len(message)) + message)
    return tcp


def read(tcp):
    """The next message, or None if the connection is closed."""
    def exactly(count, octets=b""):
        while len(octets) < count and (more := tcp.recv(count - len(octets))):
            octets += more
        return octets
    try:
        head = exactly(2)
    except (ConnectionError, ssl.SSLError):
        return None
    return exactly(struct.unpack("!H", head)[0]) if head else None


def bulk(tcp):
    """The number of clients in the next answer."""
    messages = [read(tcp)]
    assert messages[0][0] == REPLY and status(messages[0]) == 0
    while leases(messages[-1]):
        messages.append(read(tcp))
    assert [message[0] for message in messages[1:]] in ([], [DATA] * (len(messages) - 2) + [DONE])
    return len(messages) - 1


def check(what, found, wanted):
    assert found == wanted, f"{what}: {found!r}, not {wanted!r}"
    print(f"{what}: ok")


def plain():
    by_address = DHCP6OptIAAddress(addr=ADDRESS)
    answer = single(query(1, by_address))
    check("LQ-04 by address", (answer[:4], leases(answer)), (bytes([REPLY, 0, 0, 77]), [ADDRESS, PREFIX]))
    check("LQ-04 both ids, and client data", set(options(answer[4:])), {1, 2, 45})
    check("LQ-04 nothing that was not asked for", set(options(data(options(answer[4:])[45]))), {1, 5, 26, 46})
    check("LQ-04 by DUID", leases(single(query(2, SEVEN, LINK))), [ADDRESS, PREFIX])
    check("LQ-05 an unknown client", set(options(single(query(2, ME))[4:])), {1, 2})
    check("LQ-05 a client on another link", leases(single(query(2, SEVEN, OWN))), None)
    check("LQ-05 a client on two links", len(data(options(single(query(2, ROAMER))[4:])[48])), 32)
    inside = str(ipaddress.ip_address(PREFIX) + 0x1234)
    check("LQ-06 an address in a prefix", leases(single(query(1, DHCP6OptIAAddress(addr=inside)))), [ADDRESS, PREFIX])
    answer = single(query(1, bytes(by_address) + bytes(DHCP6OptOptReq(reqopts=[47]))))
    relay_data = data(options(data(options(answer[4:])[45]))[47])
    relay = DHCP6_RelayForward(relay_data[16:])
    check("LQ-07 relay data", (relay_data[:16], relay.linkaddr, relay.peeraddr, relay[DHCP6OptRemoteID].remoteid),
          (ipaddress.ip_address(OWN).packed, LINK, "fe80::1:7", b"port7"))
    check("LQ-07 without the client's message", relay.haslayer(DHCP6OptRelayMsg), 0)
    for what, message, code in [("an unknown type", query(9), 7), ("no address", query(1), 8), ("no DUID", query(2), 8),
                                ("an unknown link", query(2, SEVEN, "2001:db8:99::1"), 9), ("bulk by UDP", query(4), 10)]:
        check(f"LQ-03 {what}", status(single(message)), code)
    with socket.socket(socket.AF_INET6, socket.SOCK_DGRAM) as client, socket.socket(client.family, client.type) as other:
        for udp, port in (client, 546), (other, 0):
            udp.bind((OWN, port))
            udp.settimeout(10)
        other.sendto(query(2, SEVEN), SERVER)
        check("LQ-04 the client port and the source port", client.recv(2048), other.recv(2048))
    check("LQ-02 no Client ID", single(query(1, by_address, sender=b""), wait=1), None)
    check("LQ-02 a stranger by UDP", single(query(1, by_address), "2001:db8:1::bad", 1), None)
    check("LQ-02 a stranger by TCP", read(connect("2001:db8:1::bad")), None)
    idle = [connect() for _ in range(10)]
    for tcp in idle[::2]:
        tcp.sendall(b"\0")
    tcp = connect()
    queries = [("LQ-11 by Relay-Id", query(3, raw(53, b"\0\3\0\1relay1")), 31), ("LQ-11 by link", query(4, link=LINK), 30),
               ("LQ-11 by Remote-Id", query(5, DHCP6OptRemoteID(enterprisenum=9, remoteid=b"port7")), 3),
               ("LQ-09 nothing found", query(3, raw(53, b"\0\3\0\1relay2")), 0), ("LQ-10 five at once", query(2, SEVEN), 1)]
    for _, message, _ in queries:
        send(tcp, message)
    for what, _, count in queries:
        check(what, bulk(tcp), count)
    check("LQ-08 a Solicit on TCP", read(send(tcp, query(4, msgtype=1))), None)
    tcp = send(connect(), query(4, link=LINK, msgtype=ACTIVE))
    check("LQ-16 active is off", (status(read(tcp)), read(tcp)), (14, None))
    check("LQ-12 there is no TLS", status(read(send(connect(), bytes([START_TLS, 0, 0, 1])))), 15)


def secured(with_certificate=True):
    tcp = send(connect(), bytes([START_TLS, 0, 0, 1]))
    assert status(read(tcp)) == 0
    context = ssl.create_default_context(cafile=f"{CERTIFICATES}/ca.pem")
    context.check_hostname = False
    if with_certificate:
        context.load_cert_chain(f"{CERTIFICATES}/admin-requestor.pem", f"{CERTIFICATES}/admin-requestor.key")
    return context.wrap_socket(tcp)


def tls():
    subprocess.run([PROGRAM, "certs", "issue", "--dir", CERTIFICATES, "--role", "admin", "--name", "requestor"], check=True)

    def active(inside):
        return send(secured(), bytes(DHCP6(msgtype=ACTIVE) / ME) + bytes(inside))
    answer = read(send(connect(), query(4, link=LINK, msgtype=ACTIVE)))
    check("LQ-12 without TLS", answer is None or status(answer) != 0, True)
    check("LQ-12 without a certificate", read(secured(False)), None)
    check("LQ-12 bulk in TLS", bulk(send(secured(), query(4, link=LINK))), 30)
    now = int(time.time()) - 946684800
    check("LQ-14 a start too long ago", status(read(active(raw(101, struct.pack("!I", now - 86400))))), 12)
    check("LQ-14 an end time", status(read(active(raw(102, struct.pack("!I", now))))), 8)
    tcp = active(bytes(raw(101, struct.pack("!I", now + 1))) + bytes(DHCP6OptOptReq(reqopts=[100])))
    first, second = read(tcp), read(tcp)
    check("LQ-14 the base time", abs(int.from_bytes(data(options(first[4:])[100]), "big") - now) < 60, True)
    check("LQ-14 catching up ends", (second[0], status(second)), (DATA, 13))
    silent = secured()
    subprocess.run([PROGRAM, "certs", "revoke", "--dir", CERTIFICATES, f"{CERTIFICATES}/admin-requestor.pem"], check=True)
    check("LQ-12 a revoked requestor's stream ends", read(tcp), None)
    check("LQ-12 and its connection without a query", read(silent), None)


{"plain": plain, "tls": tls}[CHECKS]()
