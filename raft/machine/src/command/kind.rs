//! The byte that identifies a command.

macro_rules! kinds {
    ($($kind:ident = $byte:literal,)*) => {
        /// Part of the format: never change or reuse one.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[repr(u8)]
        pub(crate) enum Kind {
            $($kind = $byte,)*
        }

        impl Kind {
            pub(super) fn of(byte: u8) -> Option<Kind> {
                match byte {
                    $($byte => Some(Kind::$kind),)*
                    _ => None,
                }
            }
        }
    };
}

kinds! {
    Publish = 1,
    Receive = 2,
    Acknowledge = 3,
    ChangeLease = 4,
    DeadLetter = 5,
    ReleaseClient = 6,
    RenewLeases = 7,
    SetOffset = 8,
    DeleteTopic = 9,
    DeleteConsumer = 10,
    ShortenLeases = 11,
    PublishWithOptions = 12,
    ReleaseDue = 13,
    Recall = 14,
    EndTransaction = 15,
    NoteChecks = 16,
    ReceiveWithVerdicts = 17,
    Trim = 18,
    Relocate = 19,
    RaiseFloor = 20,
    Resend = 21,
    NoteResent = 22,
    ShortPublish = 23,
    AcknowledgeRuns = 24,
    ExpireLite = 25,
    AcknowledgeAndPublish = 26,
    TrimAcknowledged = 27,
    Purge = 28,
    HandleDeadLetters = 29,
    DeleteSubscription = 30,
    DropTimers = 31,
    AllowDeliveries = 32,
    PublishAll = 33,
    Subscribe = 34,
    FenceQueues = 35,
    ClearSpread = 36,
    Postpone = 37,
    LateDeadLetter = 38,
    ExactChange = 39,
    Commit = 42,
    FenceType = 43,
    FenceGrowth = 44,
    Compact = 45,
    MirrorStart = 46,
    MirrorNoCursor = 47,
    MirrorAppend = 48,
    SealMirrored = 49,
    MirrorCursor = 50,
    TakeOver = 51,
    Abandon = 52,
    KeptStart = 53,
    Recovered = 54,
    MirrorLapsed = 55,
    TierTopic = 56,
    BeginPack = 57,
    FinishPack = 58,
    EndPack = 59,
    PinInPack = 60,
    SetBack = 62,
    Meta = 64,
}
