//! The peer port: requests from other nodes of the cluster.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{Stream, StreamExt};
use machine::names::{NodeId, RaftGroupId};
use proto::appends::detached;
use proto::peer::peer_server::Peer;
use proto::peer::snapshot_chunk::Part;
use proto::peer::{
    AppendRequest, AppendResponse, AskEdgeRequest, AskEdgeResponse, AskRequest, AskResponse,
    ChangeReplicaRequest, ChangeReplicaResponse, ChangeVotersRequest, ChangeVotersResponse,
    CheckTransactionRequest, CheckTransactionResponse, ClockJump, ConfirmAloneRequest, ConfirmAloneResponse,
    DeadLettersRequest, DeadLettersResponse, DigestRequest, DigestResponse, ForwardRequest, ForwardResponse,
    GivenUpRequest, GivenUpResponse, HandOverRequest, HandOverResponse, HelloRequest, HelloResponse,
    ProbeRequest, ProbeResponse, ReceiveRequest, ReceiveResponse, SnapshotChunk, SnapshotOffer,
    SnapshotOfferResponse, SnapshotResponse, StatusRequest, StatusResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout, timeout_at};
use tonic::service::Routes;
use tonic::{Request, Response, Status, Streaming};

use crate::clock;
use crate::group::Group;
use crate::group::propose::{ProposeError, piece_len};
use crate::group::snapshot::receive;
use crate::group::snapshot::receive::ReceiveError;
use crate::limits::PEER_HANDSHAKES_MAX;
use crate::membership::bootstrap;
use crate::membership::hello::Refusal;
use crate::membership::voters::VoterChange;
use crate::node::caller::{Caller, pass};
use crate::node::gate::PeerGate;
use crate::node::{Rooms, edges, framed};
use crate::peers::port;
use crate::peers::runs::{Pass, Rejection};
use crate::platform::{self, TcpListener};
use crate::routing::Router;
use crate::routing::forward::outcomes_out;
use crate::routing::route::LeaderError;
use crate::tls::PeerTls;

pub(super) type Answers<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

pub(super) struct PeerService {
    rooms: Arc<Rooms>,
}

/// Serves the peer port until the node stops.
pub(crate) async fn serve(rooms: Arc<Rooms>, listener: TcpListener, tls: PeerTls) {
    let stopped = rooms.router.stopped();
    let entrance = bootstrap::serve(rooms.membership.clone());
    let service = Arc::new(PeerService { rooms });
    let services =
        Routes::new(platform::dated(PeerGate::new(service.clone()))).add_service(platform::dated(entrance));
    let (sorted, accepted) = mpsc::channel(PEER_HANDSHAKES_MAX);
    let calls = port::serve(listener, &tls, services, sorted, Box::pin(stopped));
    futures::future::join(calls, framed::serve(service, accepted)).await;
}

/// The reply of a replica that is being rebuilt.
const NO_VOTE: &str = "this replica is being rebuilt: it cannot vote until it is complete";
/// Maximum time for which a vote or an append waits until this node has heard from `meta`.
const META_WAIT_MAX: Duration = Duration::from_secs(1);

impl PeerService {
    /// Checks the cluster and the process of the caller. Every call except the hello does, which exists to explain a mismatch.
    pub(super) fn admit(&self, caller: Caller) -> Result<(), Status> {
        let runs = self.rooms.router.peers.runs();
        let checked = match caller.tag.is_some() && caller.tag == runs.tag() {
            true => caller.pass.map_or(Ok(()), |pass| runs.check(pass)),
            false => Err(Rejection::OtherCluster),
        };
        checked.map_err(|rejection| Status::failed_precondition(rejection.to_string()))
    }

    /// The message of a caller that is admitted.
    fn member<T>(&self, request: Request<T>) -> Result<T, Status> {
        self.admit(Caller::of(&request)).map(|()| request.into_inner())
    }

    /// Resolves when the streams of a caller must end: this node stops, or has admitted another process in the caller's place.
    pub(super) fn ended(&self, pass: Option<Pass>) -> BoxFuture<'static, ()> {
        let stopped = self.rooms.router.stopped();
        let Some(pass) = pass else { return Box::pin(stopped) };
        let replaced = self.rooms.router.peers.runs().replaced(pass.from);
        Box::pin(async move {
            tokio::select! {
                biased;
                () = stopped => {}
                () = replaced => {}
            }
        })
    }

    fn group(&self, group: u32, target: u64) -> Result<&Group, String> {
        group_of(&self.rooms.router, group, target)
    }
}

/// Passes a leader's appends to the Raft group that the first one names.
async fn appends(
    rooms: Arc<Rooms>,
    mut requests: impl Stream<Item = Result<AppendRequest, Status>> + Send + Unpin + 'static,
) -> Answers<AppendResponse> {
    let first = match requests.next().await {
        Some(Ok(first)) => first,
        None => return Box::pin(futures::stream::empty()),
        Some(Err(status)) => return Box::pin(futures::stream::once(async move { Err(status) })),
    };
    let group = match served_group(&rooms.router, first.group, first.target).await {
        Ok(group) => group.clone(),
        Err(refusal) => {
            return Box::pin(futures::stream::once(async move { Ok(refused_append(refusal)) }));
        }
    };
    let requests = futures::stream::once(async move { Ok(first) }).chain(requests);
    group.answer_appends(Box::pin(requests), Box::pin(rooms.router.stopped()))
}

fn group_of(router: &Router, group: u32, target: u64) -> Result<&Group, String> {
    if target != router.id.0 {
        return Err(format!("this is node {}, not node {target}", router.id));
    }
    let id = RaftGroupId(group);
    router.groups.get(id).ok_or_else(|| errors::replica_not_held(router.id, id).to_string())
}

/// As [`group_of`], for votes and appends. After a start they wait a moment for `meta`: a refusal would cost an election.
async fn served_group(router: &Router, group: u32, target: u64) -> Result<&Group, String> {
    match timeout(META_WAIT_MAX, router.may_serve(RaftGroupId(group))).await {
        Ok(true) => group_of(router, group, target),
        _ => Err(format!("node {} has not heard from meta since its start", router.id)),
    }
}

fn refused_append(refusal: String) -> AppendResponse {
    let mut response = AppendResponse { refusal, ..AppendResponse::default() };
    response.set_kind(proto::peer::append_response::Kind::Refused);
    response
}

#[tonic::async_trait]
impl Peer for PeerService {
    type WatchStream = Answers<HelloResponse>;
    type AppendStream = Answers<AppendResponse>;

    async fn watch(&self, request: Request<HelloRequest>) -> Result<Response<Self::WatchStream>, Status> {
        let (pass, caller, rooms) = (pass(&request), NodeId(request.get_ref().node), self.rooms.clone());
        let mut first = HelloResponse::default();
        let rejection = match rooms.membership.take_hello(request.get_ref(), pass) {
            Ok(()) => None,
            Err(Refusal::Stranger(refusal)) => {
                first.refusal = refusal;
                Some(Rejection::OtherCluster)
            }
            Err(_) if rooms.router.peers.runs().tag().is_none() => {
                return Err(Status::unavailable("this node has no data yet"));
            }
            Err(Refusal::Rejected(rejection)) => {
                first.refusal = rejection.to_string();
                Some(rejection)
            }
        };
        first.beside = matches!(rejection, Some(Rejection::Beside(_)));
        // A process whose place is taken must not renew its run: the other one would be outdated by it.
        if matches!(rejection, None | Some(Rejection::Outdated(_))) {
            first.pass = rooms.router.peers.runs().pass(caller).to_string();
        }
        // This node knows nothing about a node of another cluster, whatever its id.
        let is_ours = rejection != Some(Rejection::OtherCluster);
        let news = move |said| HelloResponse {
            node: rooms.router.id.0,
            clock_ms: clock::now_ms(),
            wall_clock_ms: platform::wall_ms(),
            jumps: clock::reported_jumps()
                .into_iter()
                .map(|jump| ClockJump { from_ms: jump.from_ms, to_ms: jump.to_ms })
                .collect(),
            removed: is_ours && rooms.membership.has_removed(caller),
            ..said
        };
        let first = news(first);
        let first = futures::stream::once(async move { Ok(first) });
        let rhythm = self.rooms.router.rhythm;
        let clock = futures::stream::unfold(news, move |news| async move {
            tokio::time::sleep_until(rhythm.next(clock::LEAD_EVERY)).await;
            Some((Ok(news(HelloResponse::default())), news))
        });
        // Open as long as this process lives.
        let open = first.chain(clock.take_until(self.ended(pass))).take_until(self.rooms.router.stopped());
        Ok(Response::new(Box::pin(open)))
    }

    async fn append(
        &self,
        request: Request<Streaming<AppendRequest>>,
    ) -> Result<Response<Self::AppendStream>, Status> {
        let caller = Caller::of(&request);
        let requests = self.member(request)?.map(|request| request.map(detached));
        Ok(Response::new(self.answer_appends(caller, requests)))
    }

    async fn offer_snapshot(
        &self,
        request: Request<SnapshotOffer>,
    ) -> Result<Response<SnapshotOfferResponse>, Status> {
        let offer = self.member(request)?;
        Ok(Response::new(match self.group(offer.group, offer.target) {
            Ok(group) => receive::stands(group),
            Err(refusal) => {
                let refusal = ReceiveError::WrongTarget(refusal).refusal();
                SnapshotOfferResponse { refusal: Some(refusal), ..SnapshotOfferResponse::default() }
            }
        }))
    }

    async fn install_snapshot(
        &self,
        request: Request<Streaming<SnapshotChunk>>,
    ) -> Result<Response<SnapshotResponse>, Status> {
        let mut parts = self.member(request)?;
        let refused = |error: ReceiveError| {
            Ok(Response::new(SnapshotResponse { vote: None, refusal: Some(error.refusal()) }))
        };
        let Some(Part::Header(header)) = parts.message().await?.and_then(|chunk| chunk.part) else {
            return refused(ReceiveError::Malformed("a snapshot begins with its header".to_owned()));
        };
        let group = match self.group(header.group, header.target) {
            Ok(group) => group,
            Err(refusal) => return refused(ReceiveError::WrongTarget(refusal)),
        };
        tokio::select! {
            biased;
            () = self.rooms.router.stopped() => Err(Status::unavailable("this node stops")),
            response = receive::receive(group, header, parts) => Ok(Response::new(response)),
        }
    }

    async fn vote(&self, request: Request<VoteRequest>) -> Result<Response<VoteResponse>, Status> {
        self.ask_vote(self.member(request)?, false).await
    }

    async fn pre_vote(&self, request: Request<VoteRequest>) -> Result<Response<VoteResponse>, Status> {
        self.ask_vote(self.member(request)?, true).await
    }

    async fn transfer_leader(
        &self,
        request: Request<TransferLeaderRequest>,
    ) -> Result<Response<TransferLeaderResponse>, Status> {
        let request = self.member(request)?;
        let refusal = match self.group(request.group, request.target) {
            Err(refusal) => refusal,
            Ok(group) if group.recovery.bars_votes() => NO_VOTE.to_owned(),
            Ok(group) => return Ok(Response::new(group.answer_transfer(request).await?)),
        };
        Ok(Response::new(TransferLeaderResponse { refusal }))
    }

    async fn forward(&self, request: Request<ForwardRequest>) -> Result<Response<ForwardResponse>, Status> {
        self.answer_forward(self.member(request)?).await.map(Response::new)
    }

    async fn receive(&self, request: Request<ReceiveRequest>) -> Result<Response<ReceiveResponse>, Status> {
        let caller = pass(&request).map_or(NodeId(0), |pass| pass.from.0);
        let request = self.member(request)?;
        self.group(request.group, request.target).map_err(Status::failed_precondition)?;
        // The polls of a lost machine stay open for seconds. They must not lease messages, which no client would get. A peer that
        // still runs repeats its attempt.
        tokio::select! {
            biased;
            () = self.rooms.router.presence.until_missed(caller) => Err(Status::unavailable("the leader has lost this node")),
            () = self.rooms.router.presence.until_polls_are_lost(caller) => Err(Status::unavailable("this node has lost a connection")),
            answer = self.rooms.requests.receive_for_peer(request) => Ok(Response::new(answer)),
        }
    }

    async fn ask(&self, request: Request<AskRequest>) -> Result<Response<AskResponse>, Status> {
        let request = self.member(request)?;
        self.group(request.group, request.target).map_err(Status::failed_precondition)?;
        if let Some(answer) = self.rooms.membership.upgrades().answer_announcement(&request.question) {
            return Ok(Response::new(answer));
        }
        Ok(Response::new(self.rooms.requests.answer_peer(request).await))
    }

    async fn hand_over(
        &self,
        request: Request<HandOverRequest>,
    ) -> Result<Response<HandOverResponse>, Status> {
        let request = self.member(request)?;
        let group = self.group(request.group, request.target).map_err(Status::failed_precondition)?;
        let deadline = Instant::now() + Duration::from_millis(u64::from(request.timeout_ms));
        let to = (request.to != 0).then_some(NodeId(request.to));
        let response = match self.rooms.membership.transfer_leadership_here(group, to, deadline).await {
            Ok(leader) => HandOverResponse { leader: leader.0, ..Default::default() },
            Err(LeaderError::Refused(refusal)) => HandOverResponse {
                refusal: refusal.to_string(),
                error_code: refusal.code_for_peer(),
                ..Default::default()
            },
            Err(LeaderError::NotLeader) => HandOverResponse::default(),
        };
        Ok(Response::new(response))
    }

    async fn change_voters(
        &self,
        request: Request<ChangeVotersRequest>,
    ) -> Result<Response<ChangeVotersResponse>, Status> {
        let request = self.member(request)?;
        let group = self.group(request.group, request.target).map_err(Status::failed_precondition)?;
        let deadline = Instant::now() + Duration::from_millis(u64::from(request.timeout_ms));
        let (node, votes) = (NodeId(request.node), request.votes);
        let from: Vec<NodeId> = request.from.into_iter().map(NodeId).collect();
        let change = self.rooms.membership.change_voters_here(group, &from, node, votes, deadline);
        let response = match change.await {
            Ok(VoterChange { done, voters, behind }) => {
                let voters = voters.into_iter().map(|id| id.0).collect();
                ChangeVotersResponse { leads: true, done, voters, behind, ..Default::default() }
            }
            Err(LeaderError::Refused(refusal)) => ChangeVotersResponse {
                refusal: refusal.to_string(),
                error_code: refusal.code_for_peer(),
                ..Default::default()
            },
            Err(LeaderError::NotLeader) => ChangeVotersResponse::default(),
        };
        Ok(Response::new(response))
    }

    async fn change_replica(
        &self,
        request: Request<ChangeReplicaRequest>,
    ) -> Result<Response<ChangeReplicaResponse>, Status> {
        let request = self.member(request)?;
        let group = self.group(request.group, request.target).map_err(Status::failed_precondition)?;
        let deadline = Instant::now() + Duration::from_millis(u64::from(request.timeout_ms));
        let node = NodeId(request.node);
        let change = self.rooms.membership.change_replica_here(group, node, request.present, deadline);
        let response = match change.await {
            Ok(done) => ChangeReplicaResponse { leads: true, done, ..Default::default() },
            Err(LeaderError::Refused(refusal)) => ChangeReplicaResponse {
                refusal: refusal.to_string(),
                error_code: refusal.code_for_peer(),
                ..Default::default()
            },
            Err(LeaderError::NotLeader) => ChangeReplicaResponse::default(),
        };
        Ok(Response::new(response))
    }

    async fn dead_letters(
        &self,
        request: Request<DeadLettersRequest>,
    ) -> Result<Response<DeadLettersResponse>, Status> {
        let request = self.member(request)?;
        let group = self.group(request.group, request.target).map_err(Status::failed_precondition)?;
        let letters =
            self.rooms.requests.dead_letters_for_peer(group, &request).await.map_err(Status::aborted)?;
        Ok(Response::new(letters))
    }

    async fn ask_edge(&self, request: Request<AskEdgeRequest>) -> Result<Response<AskEdgeResponse>, Status> {
        let request = self.member(request)?;
        if request.target != self.rooms.router.id.0 {
            let why = format!("this is node {}, not node {}", self.rooms.router.id, request.target);
            return Err(Status::failed_precondition(why));
        }
        let answer = edges::answer(&self.rooms, request).await;
        let answer = answer.ok_or_else(|| Status::aborted("this node's client edge does not answer"))?;
        Ok(Response::new(AskEdgeResponse { answer }))
    }

    async fn check_transaction(
        &self,
        request: Request<CheckTransactionRequest>,
    ) -> Result<Response<CheckTransactionResponse>, Status> {
        let request = self.member(request)?;
        Ok(Response::new(self.rooms.requests.check_transaction_for_peer(&request)))
    }

    async fn status(&self, request: Request<StatusRequest>) -> Result<Response<StatusResponse>, Status> {
        self.member(request)?;
        Ok(Response::new(self.rooms.reports.own_status()))
    }

    async fn digest(&self, request: Request<DigestRequest>) -> Result<Response<DigestResponse>, Status> {
        let request = self.member(request)?;
        Ok(Response::new(self.rooms.reports.digest_for_peer(request).await))
    }

    async fn probe(&self, request: Request<ProbeRequest>) -> Result<Response<ProbeResponse>, Status> {
        let pass = pass(&request);
        if let (true, Some(pass)) = (self.member(request)?.polls_are_lost, pass) {
            self.rooms.router.presence.lose_polls(pass.from.0);
        }
        Ok(Response::new(ProbeResponse {}))
    }

    async fn given_up(&self, request: Request<GivenUpRequest>) -> Result<Response<GivenUpResponse>, Status> {
        self.member(request)?;
        self.rooms.membership.given_up_for_peer().await.map(Response::new)
    }

    async fn confirm_alone(
        &self,
        request: Request<ConfirmAloneRequest>,
    ) -> Result<Response<ConfirmAloneResponse>, Status> {
        let caller = Caller::of(&request).pass;
        self.rooms.membership.confirm_alone(self.member(request)?, caller).await.map(Response::new)
    }
}

impl PeerService {
    /// Answers the appends of a leader that is admitted.
    pub(super) fn answer_appends(
        &self,
        caller: Caller,
        requests: impl Stream<Item = Result<AppendRequest, Status>> + Send + Unpin + 'static,
    ) -> Answers<AppendResponse> {
        // The headers go out at once: the leader sends nothing before it has them.
        let answers = futures::stream::once(appends(self.rooms.clone(), requests)).flatten();
        Box::pin(answers.take_until(self.ended(caller.pass)))
    }

    /// Proposes the commands of a peer that is admitted.
    pub(super) async fn answer_forward(&self, request: ForwardRequest) -> Result<ForwardResponse, Status> {
        let deadline = Instant::now() + Duration::from_millis(u64::from(request.timeout_ms));
        let group = self.group(request.group, request.target).map_err(Status::failed_precondition)?;
        let mut traced = request.traced.iter().peekable();
        let (mut at, count) = (0, request.commands.len());
        let mut commands = request.commands.into_iter();
        let mut proposed = Vec::new();
        while at < count {
            let here = traced.next_if(|traced| traced.command as usize == at);
            let trace_scope =
                here.and_then(|traced| self.rooms.requests.trace_scope_of(traced.span.as_ref()));
            // A traced command begins a piece.
            let end = traced.peek().map_or(count, |next| (next.command as usize).clamp(at + 1, count));
            let len = piece_len(commands.as_slice()[..end - at].iter().map(Bytes::len));
            let receiver = group.proposer.propose(commands.by_ref().take(len).collect(), trace_scope);
            // The later pieces must not overtake a refused one.
            let len = if receiver.is_ok() { len } else { count - at };
            proposed.push((len, receiver));
            at += len;
        }
        let mut answers = Vec::with_capacity(count);
        for (len, receiver) in proposed {
            let error = match receiver {
                Err(error) => error,
                Ok(receiver) => match timeout_at(deadline, receiver).await {
                    Ok(Ok(outcomes)) => {
                        answers.extend(outcomes);
                        continue;
                    }
                    Ok(Err(_)) | Err(_) => ProposeError::Unknown("no answer in time".to_owned()),
                },
            };
            answers.extend(std::iter::repeat_n(Err(error), len));
        }
        Ok(ForwardResponse { outcomes: outcomes_out(answers) })
    }

    async fn ask_vote(&self, request: VoteRequest, pre: bool) -> Result<Response<VoteResponse>, Status> {
        let group = match served_group(&self.rooms.router, request.group, request.target).await {
            Ok(group) if !group.may_vote(&request) => Err(NO_VOTE.to_owned()),
            other => other,
        };
        let group = match group {
            Ok(group) => group,
            Err(refusal) => return Ok(Response::new(VoteResponse { refusal, ..VoteResponse::default() })),
        };
        let answer = group.answer_vote(&request, pre).await?;
        if answer.granted
            && !pre
            && let Some(vote) = &request.vote
        {
            platform::vote_granted(group.id, self.rooms.router.id, vote.term, vote.node);
        }
        Ok(Response::new(answer))
    }
}
