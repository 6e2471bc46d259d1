//! Unusual sources, imitated by a proxy that rewrites a real broker's responses. Most are other vendors' products.

use std::{
    net::{Shutdown, TcpListener},
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    thread,
};

use protocol::{
    Writer,
    api::{self, Api, ApiKey},
    codec::{Message, Records},
    messages::{
        api_versions::ApiVersionsRequest, describe_acls::DescribeAclsRequest, describe_configs::DescribeConfigsRequest,
        fetch::FetchRequest,
    },
    records::{BatchBuilder, BatchHeader, Compression, RecordBatch, batch::patch_crc, next_batch},
};

use super::{producers::Producer, *};

/// A mirror's request and the broker's response, each with its size.
struct Exchange {
    request: Vec<u8>,
    response: Vec<u8>,
}

impl Exchange {
    fn request_has(&self, text: &str) -> bool {
        self.request.windows(text.len()).any(|window| window == text.as_bytes())
    }

    /// Changes the response, if the request is an `R`.
    fn edit<R>(&mut self, edit: impl FnOnce(&mut R::Response))
    where
        R: Request<'static>,
        R::Response: Decode<'static> + Encode + Message,
    {
        let [key, version] = [4, 6].map(|at| i16::from_be_bytes([self.request[at], self.request[at + 1]]));
        // A broker responds to a version that it does not know in another one.
        let Some(api) = Api::of(ApiKey(key)).filter(|api| key == R::KEY && api.has_version(version)) else { return };
        let (id, mut response) = decode_response::<R>(&self.response.clone().leak()[4..], version).unwrap();
        edit(&mut response);
        let mut writer = Writer::new();
        api::write_response(&mut writer, api, version, id, &response).unwrap();
        self.response = writer.into_bytes();
    }

    /// Replaces the batches of a Fetch response.
    fn edit_batches(&mut self, edit: impl Fn(RecordBatch<'_>) -> Vec<u8>) {
        self.edit::<FetchRequest<'_>>(|response| {
            for partition in response.responses.iter_mut().flat_map(|topic| &mut topic.partitions) {
                let (mut rest, mut edited) =
                    (partition.records.as_ref().map_or(&[][..], Records::as_bytes), Vec::new());
                while let Ok(Some((batch, after))) = next_batch(rest) {
                    edited.extend(edit(batch));
                    rest = after;
                }
                partition.records = Some(Records::Bytes(edited.into()));
            }
        });
    }
}

/// A source whose responses to mirrors pass through `rewrite`. Returns it with the address of the proxy.
fn behind_proxy(more: &str, rewrite: impl Fn(&mut Exchange) + Send + Sync + 'static) -> (Site, String) {
    let (listener, rewrite) = (TcpListener::bind("127.0.0.1:0").unwrap(), Arc::new(rewrite));
    let proxy = listener.local_addr().unwrap().to_string();
    let site = east_with(|site| {
        let broker = site.address(1);
        thread::spawn(move || {
            for mut client in listener.incoming().map_while(Result::ok) {
                let (Ok(mut server), rewrite) = (TcpStream::connect(&broker), Arc::clone(&rewrite)) else { continue };
                thread::spawn(move || {
                    while let Some(request) = read_frame(&mut client)
                        && server.write_all(&request).is_ok()
                        && let Some(response) = read_frame(&mut server)
                    {
                        let mut exchange = Exchange { request, response };
                        if exchange.request_has("milena-mirror-dr") {
                            rewrite(&mut exchange);
                        }
                        let _ = client.write_all(&exchange.response);
                    }
                    let _ = client.shutdown(Shutdown::Both);
                });
            }
        });
        format!("advertised.listeners=PLAINTEXT://{proxy}\n{more}")
    });
    (site, proxy)
}

/// Makes the mirror compare its log with the source's again.
fn reconnect(west: &Site) {
    west.ok("mirror pause dr");
    west.ok("mirror resume dr");
}

#[test]
fn redpandas_disabled_limits_and_compacted_transactions_are_understood() {
    let is_compacted = Arc::new(AtomicBool::new(false));
    let clears_flags = Arc::clone(&is_compacted);
    let (east, proxy) = behind_proxy("", move |exchange| {
        exchange.edit::<DescribeConfigsRequest<'_>>(|response| {
            let configs = response.results.iter_mut().flat_map(|result| &mut result.configs);
            configs
                .filter(|it| it.name == "delete.retention.ms" || it.name == "segment.ms")
                .for_each(|it| it.value = Some("-1".into()));
        });
        exchange.edit_batches(|batch| {
            let mut bytes = batch.bytes().to_vec();
            if clears_flags.load(Ordering::Relaxed) && !batch.attributes.is_control() {
                let header = BatchHeader { attributes: batch.attributes.with_transactional(false), ..*batch.header() };
                bytes[..header.to_bytes().len()].copy_from_slice(&header.to_bytes());
                patch_crc(&mut bytes);
            }
            bytes
        });
    });
    let west = west("");
    east.create("orders", "--partitions 1 --config cleanup.policy=compact");
    let mut producer = Producer::new(&east.address(1), Some("checkout"));
    producer.send(&east.address(1), "orders", "0");
    producer.commit(&east.address(1));
    west.ok(&format!("mirror create dr --source {proxy} --topics orders"));
    await_records(&west, "orders --isolation read_committed", "0\n");
    for key in ["delete.retention.ms", "segment.ms"] {
        assert!(
            json(&west, &format!("config describe topic orders {key}")).to_string().contains(&i64::MAX.to_string())
        );
    }
    is_compacted.store(true, Ordering::Relaxed);
    reconnect(&west);
    east.produce("orders --key 1", "1\n");
    await_records(&west, "orders", "0\n1\n");
}

#[test]
fn warpstreams_changing_batches_are_neither_a_divergence_nor_copied_twice() {
    let fetches = AtomicUsize::new(0);
    let (east, proxy) = behind_proxy("", move |exchange| {
        exchange.edit_batches(|batch| {
            let turn = fetches.fetch_add(1, Ordering::Relaxed);
            let records = batch.records(batch.body()).map(Result::unwrap).collect::<Vec<_>>();
            // Every other response ends early, so that the next one has a batch across that offset.
            let chunks =
                records.chunks([3, 7, 4, 9][turn % 4]).take(if turn.is_multiple_of(2) { 4 } else { usize::MAX });
            let encoded = chunks.flat_map(|records| {
                let mut batch = BatchBuilder::new(Compression::NONE).base_offset(records[0].offset);
                records.iter().for_each(|record| batch.append_record(record));
                batch.build()
            });
            encoded.collect()
        });
    });
    let west = west("");
    east.create("orders", "--partitions 1");
    east.produce("orders --compression none", &numbers(0..20));
    west.ok(&format!("mirror create dr --source {proxy} --topics orders"));
    for end in [20, 40, 60] {
        await_records(&west, "orders", &numbers(0..end));
        reconnect(&west);
        east.produce("orders --compression none", &numbers(end..end + 20));
    }
    await_records(&west, "orders", &numbers(0..80));
}

#[test]
fn fetch_versions_from_5_on_work_and_older_ones_are_rejected() {
    let version = Arc::new(AtomicUsize::new(4));
    let offered = Arc::clone(&version);
    let (east, proxy) = behind_proxy("", move |exchange| {
        exchange.edit::<ApiVersionsRequest<'_>>(|response| {
            let fetch = response.api_keys.iter_mut().filter(|api| api.api_key == ApiKey::FETCH.0);
            fetch.for_each(|api| api.max_version = offered.load(Ordering::Relaxed) as i16);
        });
    });
    let (west, create) = (west(""), format!("mirror create dr --source {proxy} --topics orders"));
    fill(&east, "orders", 3);
    assert!(rejection(&west, &create).contains("supports Fetch only up to version 4"));
    version.store(5, Ordering::Relaxed);
    west.ok(&create);
    await_records(&west, "orders", &numbers(0..3));
    west.ok("mirror stop dr --yes");
}

#[test]
fn confluent_clouds_service_accounts_are_found_by_their_resource_ids() {
    let secured = format!("{AUTHORIZER}{SUPER_USER}");
    let by_id = Mutex::new(Vec::new());
    let (east, proxy) = behind_proxy(&secured, move |exchange| {
        let wants_ids = exchange.request_has("UserV2:*");
        exchange.edit::<DescribeAclsRequest<'_>>(|response| {
            let mut by_id = by_id.lock().unwrap();
            if wants_ids {
                return response.resources.clone_from(&by_id);
            }
            by_id.clone_from(&response.resources);
            response
                .resources
                .iter_mut()
                .flat_map(|it| &mut it.acls)
                .for_each(|acl| acl.principal = "User:123456".into());
        });
    });
    let west = west(&secured);
    east.ok("acl add User:sa-abc123 read topic orders");
    west.ok(&format!("mirror create dr --source {proxy} --topics orders --acls 'User:sa-.*,User:gone'"));
    west.until(|| west.ok("acl list").contains("User:sa-abc123").then_some(()));
    await_omission(&west, "dr", "unmatched", "User:gone");
}

#[test]
fn iam_authentication_of_msk_is_rejected_by_name() {
    let (west, file) = (west(""), tempfile::NamedTempFile::new().unwrap());
    for mechanism in ["AWS_MSK_IAM", "OAUTHBEARER"] {
        let text = format!(
            "bootstrap.servers=127.0.0.1:1\nsecurity.protocol=SASL_SSL\nsasl.mechanism={mechanism}\n\
             sasl.jaas.config=software.amazon.msk.auth.iam.IAMLoginModule required;\n\
             sasl.client.callback.handler.class=software.amazon.msk.auth.iam.IAMClientCallbackHandler\n"
        );
        std::fs::write(&file, text).unwrap();
        let rejected = rejection(&west, &format!("mirror create dr --mirror-config {}", file.path().display()));
        assert!(rejected.contains("IAM authentication of Amazon MSK is not supported"), "{rejected}");
    }
}

#[test]
fn an_existing_topic_is_not_copied_while_its_source_cannot_confirm_its_metadata() {
    let (was_asked, has_recovered) = (AtomicBool::new(false), Arc::new(AtomicBool::new(false)));
    let confirms = Arc::clone(&has_recovered);
    let (east, proxy) = behind_proxy("", move |exchange| {
        exchange.edit::<DescribeConfigsRequest<'_>>(|response| {
            for result in &mut response.results {
                // The real broker needs one round trip to its controller, and this one stays in that state.
                result.may_be_stale |=
                    was_asked.fetch_or(result.may_be_stale, Ordering::Relaxed) && !confirms.load(Ordering::Relaxed);
            }
        });
    });
    let west = west("");
    fill(&east, "orders", 3);
    west.create("orders", "--partitions 1");
    west.ok(&format!("mirror create dr --source {proxy}"));
    west.ok("mirror start dr --topics orders --yes");
    let fault = "not in contact with its controller";
    west.until(|| json(&west, "mirror describe dr").to_string().contains(fault).then_some(()));
    assert_eq!(west.ok("consume orders"), "");
    has_recovered.store(true, Ordering::Relaxed);
    await_records(&west, "orders", &numbers(0..3));
}
