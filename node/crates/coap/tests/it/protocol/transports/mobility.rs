//! DTLS sessions whose addresses change, and handshakes whose datagrams are lost or delayed.

use super::*;

impl Device {
    fn encrypt(&mut self, message: &[u8]) -> Vec<u8> {
        self.stream.ssl_write(message).unwrap();
        self.stream.get_mut().output.pop().unwrap()
    }

    /// Returns the size of the datagram.
    async fn send(&mut self, message: &[u8]) -> usize {
        let datagram = self.encrypt(message);
        self.socket.send(&datagram).await.unwrap()
    }

    /// Returns the next message and the size of its datagram.
    async fn next(&mut self) -> (Vec<u8>, usize) {
        let size = self.round_trip().await.1.len();
        let mut message = vec![0; size];
        let length = self.stream.ssl_read(&mut message).expect("the record belongs to this session");
        (message[..length].to_vec(), size)
    }
}

#[tokio::test]
async fn any_of_two_thousand_sessions_behind_one_address_survives_a_new_port() {
    let port = listen("127.0.0.1", true).await;
    let mut devices = Vec::new();
    for number in 0..2_000 {
        let mut device = Device::connected("127.0.0.1", port, SUITES[0]).await;
        device.ping().await;
        devices.extend([0, 17, 1_000, 1_999].contains(&number).then_some(device));
    }
    for device in &mut devices {
        device.socket = connect("127.0.0.1", port).await;
        device.socket.send(&record(23, 0xfd, 2, &[0; 20])).await.unwrap();
        device.ping().await;
    }
}

#[tokio::test]
async fn a_session_survives_when_another_device_gets_its_port() {
    let port = listen("127.0.0.1", true).await;
    let mut first = Device::connected("127.0.0.1", port, SUITES[0]).await;
    let reused = std::mem::replace(&mut first.socket, connect("127.0.0.1", port).await);
    let mut second = Device::new(reused, SUITES[2], 1_200);
    second.finish_handshake().await;
    for _ in 0..3 {
        first.ping().await;
        second.ping().await;
        std::mem::swap(&mut first.socket, &mut second.socket);
    }
}

#[tokio::test]
async fn a_new_ip_address_gets_large_responses_only_after_it_is_verified() {
    let port = listen("127.0.0.1", true).await;
    for suite in SUITES {
        let mut device = Device::connected("127.0.0.1", port, suite).await;
        device.socket = UdpSocket::bind("127.0.0.2:0").await.unwrap();
        device.socket.connect(("127.0.0.1", port)).await.unwrap();
        let get = [0x40, 1, 0, 9];
        let sent = device.send(&get).await;
        let pings = [device.next().await, device.next().await];
        assert!(pings[0].1 + pings[1].1 <= 3 * sent);
        device.send(&PING).await;
        while let (message, _) = device.next().await
            && message != RESET
        {
            assert_eq!(message.len(), PING.len(), "the response to the GET is withheld");
        }
        for (ping, _) in pings {
            device.send(&[0x70, 0, ping[2], ping[3]]).await;
        }
        // More responses than the limit for an unverified address would allow.
        for _ in 0..4 {
            device.send(&get).await;
            while device.next().await.0.len() < RESPONSE_BYTES {}
        }
    }
}

#[tokio::test]
async fn a_copy_of_a_record_from_another_address_does_not_move_the_session() {
    let port = listen("127.0.0.1", true).await;
    let mut device = Device::connected("127.0.0.1", port, SUITES[0]).await;
    let datagram = device.encrypt(&PING);
    let other = connect("127.0.0.1", port).await;
    for socket in [&device.socket, &other] {
        socket.send(&datagram).await.unwrap();
    }
    assert_eq!(device.next().await.0, RESET);
    device.ping().await;
    assert!(other.try_recv(&mut [0; 64]).is_err());
}

#[tokio::test]
async fn a_delayed_client_hello_does_not_restart_a_completed_handshake() {
    let port = listen("127.0.0.1", true).await;
    let mut device = Device::new(connect("127.0.0.1", port).await, SUITES[0], 1_200);
    let mut hellos = Vec::new();
    for _ in 0..2 {
        device.step();
        hellos.extend(device.round_trip().await.0);
    }
    device.finish_handshake().await;
    for hello in hellos {
        device.socket.send(&hello).await.unwrap();
        device.ping().await;
    }
}

#[tokio::test]
async fn a_hello_verify_request_has_the_sequence_number_of_the_first_client_hello() {
    let port = listen("127.0.0.1", true).await;
    let mut device = Device::new(connect("127.0.0.1", port).await, SUITES[0], 1_200);
    device.step();
    device.stream.get_mut().output[0][10] = 5;
    let (_, received) = device.round_trip().await;
    assert_eq!((received[13], received[10]), (HELLO_VERIFY_REQUEST, 5));
}
